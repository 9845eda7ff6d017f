// The ways to continue a failed run, and the further choices of a repair of many runs.

import { useState } from "preact/hooks";
import { change } from "../address";
import type { Draft } from "../drafts";
import { Fields } from "../fields";
import { Action, Moment } from "../parts";
import { IfPermitted } from "../permitted";
import { isCancelled } from "../rows";
import { runId, write } from "../server";
import type { Repair, Run } from "../shapes";
import { count } from "../text";
import { useOverride } from "./signatures";

interface Replay { lines: string[]; refusal: string; needsForce: boolean }

/** Shows what a run of a Python workflow would do with the latest version, and then offers to do that. */
function FixPreview({ run, title, done }: { run: Run; title: string; done?: () => void }) {
  const [replay, show] = useState<Replay | null>(null);
  const request = { wfRunId: runId(run.id), migrate: true };
  const preview = async () => show(await write<Replay>("RescueThreadRun", { ...request, preview: true }));
  if (!replay) return <Action isMain act={preview}>{title}</Action>;
  const { lines, refusal, needsForce } = replay;
  const rescue = async () => {
    await write("RescueThreadRun", { ...request, force: needsForce });
    show(null);
  };
  return (
    <div class="inline-form stacked" role="group" aria-label={title}>
      <ul class="reasons">{lines.map((line, index) => <li key={index}><bdi>{line}</bdi></li>)}</ul>
      {refusal && <p><strong><bdi>{refusal}</bdi></strong></p>}
      <p class="actions">
        {(needsForce || !refusal) && <Action isMain={!needsForce} act={rescue} done={done}>{needsForce ? "Continue anyway" : "Continue"}</Action>}
        <button type="button" onClick={() => show(null)}>Cancel</button>
      </p>
    </div>
  );
}

/** Retries the failed step, with the run's own version or the latest one, or skips it. */
export function RescueActions({ run }: { run: Run }) {
  const { rescue, stands: [failure] } = run;
  const override = useOverride();
  if (!rescue || isCancelled(failure)) return null;
  const failed = run.threads.find(({ number, status }) => status === run.status && number === (failure?.rescued ?? 0));
  if (!failed) return null;
  const send = (choices: object) => () => write("RescueThreadRun", { wfRunId: runId(run.id), threadRunNumber: failed.number, ...choices });
  const overriding = (choices: object) => () => override.watch(send({ ...choices, overrideSignatures: override.isForced })()).then(override.reset);
  const done = () => change({ step: undefined });
  const force = rescue.canForce;
  const question = force ? { ask: "What it has done since its failure will not be undone." } : {};
  const isOffered = force || !rescue.refusal;
  const title = force ? "Rescue it anyway" : "Rescue the run";
  return (
    <>
      {rescue.canPreview && <FixPreview key={run.id} run={run} title="Rescue the run with the latest version" done={done} />}
      {isOffered && rescue.isOutdated && !rescue.canPreview && <Action isMain={!force} act={send({ force, migrate: true })} done={done} {...question}>{`${title} with the latest version`}</Action>}
      {isOffered && <Action isMain={!force && !rescue.isOutdated} act={overriding({ force })} done={done} {...question}>{title}</Action>}
      {rescue.canSkip && <Action act={overriding({ skipsOrigin: true })} ask={`Continue ${run.id}? ${rescue.skipped}`}>Skip the step</Action>}
      {rescue.ownSkip && <Action act={overriding({ skipCurrentNode: true })} ask={`Continue ${run.id}? ${rescue.ownSkip}`}>{`Skip all of ${failure?.subject ?? "the child run"}`}</Action>}
      {override.choice}
    </>
  );
}

const HANDLERS_SHOWN = 5;

/** The handlers of events that have failed while the run went on. A rescue retries those that wait. */
export function FailedHandlers({ run }: { run: Run }) {
  const handlers = run.failedHandlers;
  if (!handlers.length) return null;
  const held = handlers.filter(({ isHeld }) => isHeld).length;
  const send = (choices: object) => () => write("RescueThreadRun", { wfRunId: runId(run.id), ...choices });
  return (
    <section aria-label="Failed handlers of events">
      <ul class="reasons">
        {handlers.slice(-HANDLERS_SHOWN).map(({ event, message, time, state }, index) => (
          <li key={index}>
            The handler of <bdi>{event}</bdi> has failed at <Moment at={time} /> with <bdi class="error">{message}</bdi>.{" "}
            {state}
          </li>
        ))}
        {handlers.length > HANDLERS_SHOWN && <li>{count(handlers.length - HANDLERS_SHOWN, "earlier failure")}</li>}
      </ul>
      {/* The rescue of a failed run concerns its own failure. */}
      {run.status !== "ERROR" && (
        <IfPermitted to="repair">
          <div class="actions">
            {run.canMoveHandlers && <FixPreview key={run.id} run={run} title="Retry with the latest version" />}
            {held > 0 && <Action act={send({})}>{`Retry ${count(held, "failed call")}`}</Action>}
            <Action act={send({ dismiss: true })} ask={`Dismiss ${count(handlers.length, "failure")}? No handler will be retried.`}>Dismiss</Action>
          </div>
        </IfPermitted>
      )}
    </section>
  );
}

const TASK_FIELDS = [
  { name: "name", title: "Task", help: "Only the runs that have executed it, or whose children have.", type: "STR", isRequired: false },
  { name: "since", title: "Scheduled since", help: "", type: "TIMESTAMP", isRequired: false },
  { name: "until", title: "Scheduled until", help: "", type: "TIMESTAMP", isRequired: false },
  { name: "where", title: "Condition", help: "For example input.currency=EUR or result.cents<100.", type: "STR", isRequired: false },
];

/** Narrows a repair to the runs that a task has touched. */
export function TaskSelection({ draft }: { draft: Draft }) {
  return (
    <details open={Boolean(draft.texts.name)}>
      <summary>Only runs that a task has touched</summary>
      <div class="start form"><Fields fields={TASK_FIELDS} draft={draft} /></div>
    </details>
  );
}

/** Says which runs a repair has selected, and which steps their reruns would repeat. */
export function Preview({ repair: { preview, does } }: { repair: Repair }) {
  if (!preview?.isComplete) return null;
  const repeats = preview.repeats.map(({ step, runs }) => `${step} in ${count(runs, "run")}`).join(", ");
  return (
    <p>
      {count(preview.runs, "run")} selected.
      {does === "rerun" && (repeats ? <> These steps would run again: <bdi>{repeats}</bdi>. Steps after the chosen one get new idempotency keys.</> : " No later step would run again.")}
    </p>
  );
}
