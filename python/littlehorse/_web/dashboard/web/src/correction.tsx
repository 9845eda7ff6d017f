// Shows a run as it was at a step, and corrects it: another value for a variable, or a new run from one of its steps.

import { useState } from "preact/hooks";
import { go, read, to } from "./address";
import { type Draft, useDraft } from "./drafts";
import { Fields, type FieldSpec } from "./fields";
import { kindWord } from "./diagram/shapes";
import { useOverride } from "./pages/signatures";
import { Action, Moment, Values, Waiting } from "./parts";
import { runId, submit, useView, type View } from "./server";
import type { Named, Run, Value, Variable } from "./shapes";

/** Returns the declarations of the variables of these threads. That of a later thread hides one of the same name. */
function declaredIn(run: Run, threads: number[]): Variable[] {
  const specs = threads.map((thread) => run.workflow.threads.find(({ name }) => name === run.threads.find(({ number }) => number === thread)?.name));
  const all = specs.flatMap((spec) => spec?.variables ?? []).filter(({ isInherited }) => !isInherited);
  return [...new Map(all.map((variable) => [variable.name, variable])).values()];
}

/** Returns the names of variables whose input is never stored in the browser. */
export function maskedNames(declared: Variable[]): string[] {
  return declared.filter(({ isMasked }) => isMasked).map(({ name }) => name);
}

/** Returns the field of a variable. A value that is masked or cut is not offered for editing. */
function fieldOf({ name, type, isMasked }: Variable, values: Named[], help = ""): FieldSpec {
  const value = values.filter((one) => one.name === name).at(-1)?.value;
  const isHidden = isMasked || value?.text === "*****";
  const note = isHidden ? "Its value is hidden: enter the new one." : value?.isCut ? "Its value is too long to edit here: enter the whole new one." : "";
  return { name, title: name, type, isRequired: false, help: note || help, value: note ? null : value ?? null };
}

/** A form for one of the variables of a thread. A run that has completed needs them no more. */
export function Correction({ run, thread, variables }: { run: Run; thread: number; variables: Named[] }) {
  const declared = declaredIn(run, [thread]);
  const draft = useDraft(`correction ${run.id} ${thread}`, maskedNames(declared));
  const [name, choose] = useState(Object.keys(draft.texts)[0] ?? "");
  const override = useOverride();
  if (!["RUNNING", "HALTED", "ERROR"].includes(run.status) || !declared.length) return null;
  const chosen = declared.find((variable) => variable.name === name);
  if (!chosen) return <VariableChoice label="Correct" of={declared} choose={choose} />;
  const close = () => {
    draft.discard();
    override.reset();
    choose("");
  };
  const request = { wfRunId: runId(run.id), threadRunNumber: thread, name, isForced: override.isForced };
  const act = () => draft.check(override.watch(submit("SetVariable", request, draft.texts)));
  return (
    <div class="inline-form stacked">
      <Fields fields={[fieldOf(chosen, variables, "Later steps use it, and so do attempts that no worker has yet.")]} draft={draft} />
      {override.choice}
      <p class="actions"><Action isMain act={act} done={close}>Correct it</Action><button type="button" onClick={close}>Cancel</button></p>
    </div>
  );
}

function VariableChoice({ label, of, choose }: { label: string; of: Variable[]; choose: (name: string) => void }) {
  return (
    <label class="soft">{label}{" "}
      <select key={of.length} value="" onChange={(event) => choose(event.currentTarget.value)}>
        <option value="">a variable</option>
        {of.map(({ name }) => <option key={name} value={name}>{name}</option>)}
      </select>
    </label>
  );
}

/** Fields for the variables that the user chooses to change. `values` has their present values, if these are known. */
export function ValueChanges({ declared, values, draft }: { declared: Variable[]; values: Named[]; draft: Draft }) {
  const [names, choose] = useState(Object.keys(draft.texts));
  const others = declared.filter(({ name }) => !names.includes(name));
  return (
    <>
      <Fields fields={declared.filter(({ name }) => names.includes(name)).map((variable) => fieldOf(variable, values))} draft={draft} />
      {others.length > 0 && <VariableChoice label="Change" of={others} choose={(name) => choose([...names, name])} />}
    </>
  );
}

/** The values that users have replaced. */
export function Corrections({ run }: { run: Run }) {
  if (!run.corrections.length) return null;
  return (
    <ul class="waits">
      {run.corrections.map(({ name, before, value, time, principal, tasks }) => (
        <li key={`${time} ${name}`}>
          <span><bdi>{principal}</bdi> changed <bdi>{name}</bdi> from <bdi>{before.text || "nothing"}</bdi> to <bdi>{value.text || "nothing"}</bdi>{tasks.map((text) => <bdi key={text} class="soft">. {text}</bdi>)}</span>
          <Moment at={time} />
        </li>
      ))}
    </ul>
  );
}

interface RunMoment {
  variables: { name: string; thread: number; value: Value }[];
  places: { thread: number; position: number; title: string }[]; unknown: string[]; rerunVersion: string;
}

/** Returns the numbers of a thread and of those that it descends from, whose variables it can use. */
function withParents(run: Run, thread: number): number[] {
  const parent = run.threads.find(({ number }) => number === thread)?.origin?.thread;
  return parent === undefined || parent >= thread ? [thread] : [thread, ...withParents(run, parent)];
}

interface Place { run: Run; thread: number; position: number }

/** Returns how the run was when a thread entered a step, with the variables that this thread can use. */
function useMoment({ run, thread, position }: Place): View<RunMoment> {
  const view = useView<RunMoment>("moment", { id: run.id, thread: String(thread), position: String(position) }, 60);
  if (!view.data) return view;
  const scopes = withParents(run, thread);
  const variables = view.data.variables.filter((one) => scopes.includes(one.thread));
  return { data: { ...view.data, variables: variables.sort((one, other) => one.thread - other.thread) } };
}

/** Shows on request how the run was at a step. It stays open while the user goes from step to step. */
export function AsItWas(place: Place) {
  const [isOpen, open] = useState(false);
  return (
    <details class="as-it-was" onToggle={(event) => open(event.currentTarget.open)}>
      <summary>The run as it was then</summary>
      {isOpen && <RunState {...place} />}
    </details>
  );
}

/** The variables that a thread saw when it entered a step, and where the other threads were at that time. */
function RunState({ run, thread, position }: Place) {
  const { data, error } = useMoment({ run, thread, position });
  if (!data) return <Waiting error={error} />;
  const others = data.places.filter((place) => place.thread !== thread);
  return (
    <>
      {data.variables.length > 0 ? <Values of={data.variables} /> : <p class="soft">This thread had no variables.</p>}
      {data.unknown.length > 0 && <p class="soft">These variables have changed since then, and an older server has not recorded how: <bdi>{data.unknown.join(", ")}</bdi></p>}
      {others.length > 0 && <ul>{others.map((place) => {
        const other = run.threads.find(({ number }) => number === place.thread);
        const step = other?.steps.find((one) => one.position === place.position);
        return (
          <li key={place.thread}>
            Thread {place.thread} <bdi>{other?.title ?? ""}</bdi> was at <a href={to("run", { ...Object.fromEntries(read().fields), step: `${place.thread}-${place.position}` })}><bdi>{step?.title ?? place.title}</bdi></a>{step && ` (${kindWord(step.kind)})`}
          </li>
        );
      })}</ul>}
    </>
  );
}

/** Starts a new run with the results of all earlier steps, and with other values if the user enters some. */
export function Rerun({ isMain, ...place }: Place & { isMain: boolean }) {
  const { run, thread, position } = place;
  const declared = declaredIn(run, [0, thread]);
  const draft = useDraft(`rerun ${run.id} ${thread} ${position}`, maskedNames(declared));
  const [isOpen, open] = useState(Object.keys(draft.texts).length > 0);
  const [isForced, force] = useState(false);
  const [usesLatest, chooseLatest] = useState(false);
  const override = useOverride();
  if (!isOpen) return <p><button type="button" class={isMain ? "main" : undefined} onClick={() => open(true)}>Rerun from here</button></p>;
  const close = () => {
    draft.discard();
    override.reset();
    open(false);
  };
  const act = async () => {
    const request = { wfRunId: runId(run.id), threadRunNumber: thread, position, avoidsRepeats: !isForced, usesLatest, isForced: override.isForced };
    const { id } = await draft.check(override.watch(submit<{ id: { id: string } }>("RerunWfRun", request, draft.texts)));
    close();
    go("run", { id: id.id });
  };
  return (
    <div class="inline-form stacked" role="group" aria-label="Rerun from here">
      <p>A new run keeps the results of all earlier steps, and executes this step and the later ones again.</p>
      <RerunValues place={place} declared={declared} draft={draft} usesLatest={usesLatest} chooseLatest={chooseLatest} />
      <label><input type="checkbox" checked={isForced} onChange={(event) => force(event.currentTarget.checked)} /> Force it, even if it repeats other work or keeps work that was undone</label>
      {override.choice}
      <p class="actions"><Action isMain act={act}>Start the rerun</Action><button type="button" onClick={close}>Cancel</button></p>
    </div>
  );
}

function RerunValues({ place, declared, draft, usesLatest, chooseLatest }: {
  place: Place; declared: Variable[]; draft: Draft; usesLatest: boolean; chooseLatest: (isChosen: boolean) => void;
}) {
  const { data, error } = useMoment(place);
  if (!data) return <Waiting error={error} />;
  return (
    <>
      {data.rerunVersion && <label><input type="checkbox" checked={usesLatest} onChange={(event) => chooseLatest(event.currentTarget.checked)} /> With the latest version</label>}
      {data.rerunVersion && !usesLatest && <p><strong><bdi>{data.rerunVersion}</bdi></strong></p>}
      <ValueChanges declared={declared} values={data.variables} draft={draft} />
    </>
  );
}

/** Names the schedule of a run. Links to the origin of a rerun, and to the reruns of a run. */
export function Reruns({ run }: { run: Run }) {
  if (!run.origin && !run.reruns.length && !run.scheduled) return null;
  const link = (id: string) => <a key={id} href={to("run", { id })}><bdi>{id}</bdi></a>;
  return (
    <p class="soft">
      {run.scheduled && <><bdi>{run.scheduled}</bdi>. </>}
      {run.origin && <>This is a rerun of {link(run.origin.run)} from <bdi>{run.origin.step}</bdi>. </>}
      {run.reruns.length > 0 && <>It was rerun as {run.reruns.map((id, index) => <>{index > 0 && ", "}{link(id)}</>)}.</>}
    </p>
  );
}
