// The page of one run: the reason why it waits or failed, then its history.

import { useState } from "preact/hooks";
import { change, to } from "../address";
import { StepDetails } from "../calls/details";
import { LogView } from "../calls/log";
import { CallsView } from "../calls/tree";
import { Diagram } from "../diagram/diagram";
import type { Box } from "../diagram/shapes";
import { Conversation } from "../conversation/conversation";
import { Correction, Corrections, Reruns } from "../correction";
import { useDraft } from "../drafts";
import { Fields } from "../fields";
import { EventContent } from "../forms/event";
import { Action, Ago, Blank, Choice, Moment, Section, Status, statusWord, tone, Trouble, Values, Waiting } from "../parts";
import { IfPermitted } from "../permitted";
import { Progress } from "../progress";
import { Case } from "./case";
import { FailedHandlers, RescueActions } from "./rescue";
import { RetryNow } from "./retries";
import { Signatures } from "./signatures";
import { isCancelled, sentence, shownStatus } from "../rows";
import { apiAddress, runId, submit, useView, write } from "../server";
import type { Run, WaitReason, Step, Thread, Value } from "../shapes";
import { type LineMark, lineKey, Source } from "../source";
import { clock, count, duration, withoutAgentState } from "../text";

// Any other view in the address is the tree of calls.
const VIEWS = { calls: "Calls", log: "Log", source: "Source", diagram: "Diagram", text: "Text" };

export function RunPage({ fields }: { fields: URLSearchParams }) {
  const id = fields.get("id") ?? "";
  const [seconds, ask] = useState(2);
  const { data, error } = useView<Run>("run", { id }, seconds);
  // A run that has ended changes only after a rescue, so it is polled less often.
  const pause = data?.ended == null ? 2 : 10;
  if (data && pause !== seconds) ask(pause);
  if (!data) return <Blank error={error} />;
  const first = data.stands[0];
  const [thread, position] = chosenStep(data, fields.get("step"));
  const shown = data.threads.find(({ number }) => number === thread) ?? data.threads[0];
  // The branches of a Python workflow use the variables of its function.
  const holder = data.workflow.isPython ? data.threads[0] : shown;
  const variables = [...new Set([holder, shown])].flatMap((one) => one?.variables ?? []);
  return (
    <>
      <header class="row run-head">
        <p class="path">
          {data.parent && <><a href={to("run", { id: data.parent })}><bdi>{data.parent}</bdi></a> started </>}
          <a href={to("workflow", { name: data.workflow.name, version: data.workflow.version })}><bdi>{data.workflow.name}</bdi></a>
          {" "}<bdi class="id">{data.id}</bdi> <Status of={data.isCancelling && data.status === "RUNNING" ? "CANCELLING" : shownStatus(data.status, first)} />
        </p>
        {data.ended !== null && data.workflow.threads.length > 0 && !data.workflow.parent && <a href={to("workflow", { name: data.workflow.name, like: data.id })}>Start another run with the same input</a>}
        {data.ended !== null && <a href={to("compare", { one: data.id })}>Compare with the last good run</a>}
      </header>
      <h1>{headline(data, first)}</h1>
      <Trouble error={error} />
      {first?.kind === "failure" && <p class="error large"><bdi>{sentence(first)}</bdi></p>}
      {data.traceback && <details class="problem traceback" open><summary>Traceback</summary><pre tabIndex={0} aria-label="Traceback"><bdi>{data.traceback}</bdi></pre></details>}
      {data.status === "COMPLETED" && data.result && data.result.type !== "null" && <Values of={[{ name: "Result", value: data.result }]} run={data.id} />}
      {data.isCancelling && <p>The run was cancelled, and ends when it has cleaned up.</p>}
      {data.hasFailedCleanup && <p>The run was cancelled, but its cleanup has failed, so some of its work is not undone. A rescue finishes the cleanup.</p>}
      <OtherReasons run={data} />
      <Reruns run={data} />
      {data.rescue?.refusal && <p><bdi>{data.rescue.refusal}</bdi></p>}
      <Actions run={data} />
      <FailedHandlers run={data} />
      <p class="soft">
        Started <Moment at={data.started} />{data.starter && <> by <bdi>{data.starter}</bdi></>}{data.ended === null ? <>, <Ago at={data.started} /></> : `, took ${duration(data.ended - data.started)}`}
        {" "}· version {data.workflow.version}
        {data.about.map(({ name, value }) => (
          <span key={name}> · <bdi>{name}</bdi>{canFilter(value) ? " " : ": "}
            {canFilter(value)
              ? <a href={to("runs", { workflow: data.workflow.name, title: value.text })}><bdi>{value.text}</bdi></a>
              : <bdi>{value.text}</bdi>}
          </span>
        ))}
        {data.trace && <> · {data.trace.url ? <a href={data.trace.url} target="_blank" rel="noreferrer">Trace</a> : <>trace <code class="trace">{data.trace.id}</code></>}</>}
      </p>
      {[...new Set([holder, shown])].flatMap((one) => one?.variables.map(({ name, value, conversation }) => conversation && (
        <Conversation key={`${data.id} ${one.number} ${name}`} run={data.id} thread={one.number} name={name} value={value} latest={conversation} />
      )))}
      <Signatures run={data} />
      <Progress key={data.id} run={data} />
      <History run={data} thread={thread} position={position} fields={fields} />
      {variables.length > 0 && <Section title="Variables"><Values of={withoutAgentState(variables)} run={data.id} /><Corrections run={data} /><IfPermitted to="operate"><Correction key={`${data.id} ${holder!.number}`} run={data} thread={holder!.number} variables={variables} /></IfPermitted></Section>}
      <Relatives run={data} />
      <Case key={`case ${data.id}`} id={data.id} />
      <p class="soft"><a href={apiAddress("download/run", { id: data.id })} download>Download the whole run</a>, with complete values</p>
    </>
  );
}

/** The wait reasons of other threads. Identical ones are counted. */
function OtherReasons({ run }: { run: Run }) {
  const times = new Map<string, number>();
  for (const stands of run.stands) times.set(sentence(stands), (times.get(sentence(stands)) ?? 0) + 1);
  const [first, ...others] = times;
  const [one, several] = run.workflow.isPython ? ["branch", "branches"] : ["thread", "threads"];
  const more = first ? first[1] - 1 + run.others : 0;
  if (!others.length && !more) return null;
  return (
    <ul class="reasons">
      {more > 0 && <li>the same in {count(more, `other ${one}`, `other ${several}`)}</li>}
      {others.map(([text, threads]) => <li key={text}><bdi>{text}</bdi>{threads > 1 && ` in ${threads} ${several}`}</li>)}
    </ul>
  );
}

/** Returns whether runs can be searched by a value: it must be plain, complete and not masked. */
function canFilter({ type, text }: Value): boolean {
  return ["str", "int", "double", "bool"].includes(type) && text.length < 80 && text !== "*****";
}

function headline(run: Run, stands: WaitReason | undefined): string {
  if (run.status === "COMPLETED") return `Completed in ${duration(run.ended! - run.started)}`;
  if (!stands) return run.status === "RUNNING" ? "Running" : statusWord(run.status);
  if (stands.kind === "failure") return `${run.status === "EXCEPTION" ? "Ended with an exception" : "Failed"} at ${stands.subject}`;
  const text = sentence(stands);
  const cause = stands.below?.stands ?? stands;
  // The task may have been in its queue before the last worker left.
  const lead = cause.kind === "no worker" ? "; the task has waited since" : ", since";
  const since = cause.since !== null && cause.moment === null && !isCancelled(cause) ? `${lead} ${clock(cause.since)}` : "";
  // Names of tasks keep their letters.
  return (text.startsWith(stands.subject) ? text : text.charAt(0).toUpperCase() + text.slice(1)) + since;
}

/** Returns the step in the URL, or else the one that the run waits for, or the last one. */
function chosenStep(run: Run, wanted: string | null): [thread: number, position: number] {
  if (wanted) {
    // The id of any row in the tree of calls begins with that of a step.
    const [, thread = "0", position = "-1"] = /^(\d+)(?:-(\d+))?/.exec(wanted) ?? [];
    return [Number(thread), Number(position)];
  }
  const origin = run.ended === null ? undefined : run.positions.at(-1);
  if (origin) return [origin.thread, origin.position];
  const stands = run.stands.find(({ thread, position }) => run.threads.some(({ number, steps }) => number === thread && steps.some((step) => step.position === position)));
  if (stands) return [stands.thread, stands.position];
  const visibleSteps = run.threads[0]?.steps.filter((step) => !step.passesOn) ?? [];
  return [run.threads[0]?.number ?? 0, visibleSteps[visibleSteps.length - 1]?.position ?? -1];
}

function choose(thread: number, position: number): void {
  change({ step: `${thread}-${position}`, of: undefined });
}

function Actions({ run }: { run: Run }) {
  const wfRunId = runId(run.id);
  const events = run.stands.filter(({ kind }) => kind === "event");
  const awaited = events.filter((wait) => wait === events.find(({ subject }) => subject === wait.subject));
  const rerun = run.stands[0]?.rerun;
  const below = run.stands[0]?.below;
  const causes = run.stands.map((stands) => stands.below?.stands ?? stands);
  const abandoned = causes.find(({ kind }) => kind === "no worker");
  return (
    <div class="actions">
      {rerun && <a class="button" href={to("run", { id: rerun })}>Open the rerun</a>}
      {run.stands[0]?.child && <a class="button" href={to("run", { id: run.stands[0].child })}>Open the failed run</a>}
      <IfPermitted to="repair"><RescueActions key={`rescue ${run.id}`} run={run} /></IfPermitted>
      {causes.some(({ kind }) => kind === "retry") && <IfPermitted to="operate"><RetryNow key={`retry ${run.id}`} rpc="RetryWfRunNow" requests={[{ wfRunId }]} /></IfPermitted>}
      {below && <a class="button" href={to("run", { id: below.run })}>Open the waiting run</a>}
      <IfPermitted to="send">
        {awaited.map((stands) => <SendEvent key={waitName(stands)} run={run} stands={stands} isAwaited isAlone={awaited.length === 1} />)}
        {run.handlers.map((stands) => <SendEvent key={`on ${stands.subject}`} run={run} stands={stands} />)}
      </IfPermitted>
      {abandoned && <a class="button" href={to("tasks", { name: abandoned.queue })}>Open the queue</a>}
      {causes.some(({ kind }) => kind === "person") && <a class="button" href={to("inbox")}>Open the inbox</a>}
      <IfPermitted to="operate">
        {run.status === "HALTED" && <Action isMain act={() => write("ResumeWfRun", { wfRunId })}>Resume</Action>}
        {run.status === "RUNNING" && <Action act={() => write("StopWfRun", { wfRunId })} ask={`Stop ${run.id}? It can be resumed.`}>Stop</Action>}
      </IfPermitted>
      <IfPermitted to="repair">
        {run.isCancelling || run.hasFailedCleanup
          ? <Action act={() => write("CancelWfRun", { wfRunId, force: true })} ask={`End ${run.id} now? What it has not undone yet stays as it is.`}>Give up the cleanup</Action>
          : ["STARTING", "RUNNING", "HALTED", "ERROR"].includes(run.status) && <CancelRun key={run.id} run={run} />}
      </IfPermitted>
    </div>
  );
}

/** Ends a run for good, after asking for a reason. */
function CancelRun({ run }: { run: Run }) {
  const draft = useDraft(`cancel ${run.id}`);
  const [isOpen, open] = useState(false);
  const [force, setForce] = useState(false);
  if (!isOpen) return <button type="button" onClick={() => open(true)}>Cancel the run</button>;
  const help = `The run and its child runs ${force ? "end at once, and undo nothing" : "clean up, and end for good"}. Their history stays.`;
  const close = () => {
    draft.discard();
    setForce(false);
    open(false);
  };
  const cancel = () => write("CancelWfRun", { wfRunId: runId(run.id), reason: draft.texts.reason ?? "", force });
  return (
    <div class="inline-form">
      <Fields fields={[{ name: "reason", title: "Reason", help, type: "STR", isRequired: false }]} draft={draft} />
      {(run.workflow.isPython || run.children.length > 0) && <Choice isOn={force} set={setForce}>without its cleanup</Choice>}
      <Action isMain act={cancel} done={close}>Cancel it for good</Action>
      <button type="button" onClick={close}>Keep it</button>
    </div>
  );
}

/** Tells a wait from the next one for the same event. */
function waitName({ subject, thread, position, since }: WaitReason): string {
  return `${subject} ${thread} ${position} ${since}`;
}

/** Sends the event that a run waits for, or one that a handler takes. The form of a wait ends with that wait. */
function SendEvent({ run, stands, isAwaited, isAlone }: { run: Run; stands: WaitReason; isAwaited?: boolean; isAlone?: boolean }) {
  const draft = useDraft(`event ${run.id} ${isAwaited ? waitName(stands) : stands.subject}`);
  const [isOpen, open] = useState(Object.keys(draft.texts).length > 0);
  if (!isOpen) return <button type="button" class={isAwaited ? "main" : undefined} onClick={() => open(true)}>{isAlone ? "Send the event" : <span>Send <bdi>{stands.subject}</bdi></span>}</button>;
  const close = () => {
    draft.discard();
    open(false);
  };
  const wait = isAwaited && { threadRunNumber: stands.thread, nodeRunPosition: stands.position };
  const request = { wfRunId: runId(run.id), externalEventDefId: { name: stands.subject }, ...wait };
  const send = () => draft.check(submit("PutExternalEvent", request, draft.texts, isAwaited ? { since: stands.since } : {}));
  return (
    <div class="inline-form">
      <EventContent name={stands.subject} run={run.id} title={`Content of ${stands.subject}`} draft={draft} />
      <Action isMain act={send} done={close}>Send it</Action>
      <button type="button" onClick={close}>Cancel</button>
    </div>
  );
}

function History({ run, thread, position, fields }: { run: Run; thread: number; position: number; fields: URLSearchParams }) {
  const views = Object.entries(VIEWS).filter(([name]) => name !== "source" || run.workflow.source.length);
  const view = views.find(([name]) => name === fields.get("view"))?.[0] ?? "calls";
  const tabs = (
    <div class="tabs" role="group" aria-label="Shown as">
      {views.map(([name, text]) => <button key={name} type="button" aria-pressed={view === name} onClick={() => change({ view: name })}>{text}</button>)}
    </div>
  );
  const chosen = { run: fields.get("of") ?? run.id, thread, position };
  const step = chosen.run === run.id ? run.threads.find(({ number }) => number === thread)?.steps.find((one) => one.position === position) : undefined;
  return (
    <section class={{ calls: "history wide", diagram: "history drawn", source: "history" }[view] ?? "history alone"} aria-label="What happened">
      {view === "calls" ? <CallsView key={run.id} run={run} fields={fields} tabs={tabs} /> : view === "log" ? <LogView key={run.id} run={run} fields={fields} tabs={tabs} /> : (
        <div class="course">
          <header class="row">{tabs}</header>
          {view === "text" ? <Text run={run} /> : view === "source" ? <Source functions={run.workflow.source} marks={lineMarks(run, step)} />
            : <RunDiagram key={run.id} run={run} chosen={chosen} isExplicit={fields.has("step")} />}
          {run.stepsLeftOut > 0 && view === "source" && <p class="soft">{count(run.stepsLeftOut, "older step")} not marked here. The tree of calls has all.</p>}
        </div>
      )}
      {(view === "source" || view === "diagram") && (
        <div class="panel" aria-live="off">
          {position >= 0 ? <StepDetails run={run} of={chosen.run} thread={thread} position={position} /> : <p class="soft">Choose a step to see its input and output.</p>}
        </div>
      )}
    </section>
  );
}

function RunDiagram({ run, chosen, isExplicit }: { run: Run; chosen: { run: string; thread: number; position: number }; isExplicit: boolean }) {
  const indexIn = ({ place }: Box) => (place?.run === chosen.run && place.thread === chosen.thread ? place.positions.indexOf(chosen.position) : -1);
  const select = (box: Box) => {
    // Each further click selects the previous visit of the step.
    const position = box.place?.positions.at(Math.max(indexIn(box), 0) - 1);
    if (position !== undefined) change({ step: `${box.place!.thread}-${position}`, of: box.place!.run === run.id ? undefined : box.place!.run });
  };
  return (
    <Diagram of={{ id: run.id, thread: chosen.run === run.id && chosen.thread && isExplicit ? String(chosen.thread) : undefined }} seconds={run.ended === null ? 2 : 10}
      label={`Diagram of ${run.id}`} isChosen={(box) => indexIn(box) >= 0} isExplicit={isExplicit} choose={select}
      onPick={() => change({ step: undefined, of: undefined })} />
  );
}

/** Returns the marks of the lines that the run has executed, and of those where its threads stand. */
function lineMarks(run: Run, chosen: Step | undefined): Map<string, LineMark> {
  const visits = new Map<string, [Thread, Step][]>();
  for (const thread of run.threads) {
    for (const step of thread.steps.filter((one) => one.kind !== "nop" || run.positions.some((at) => at.thread === thread.number && at.position === one.position))) {
      for (const key of step.lines.map(lineKey)) visits.get(key)?.push([thread, step]) ?? visits.set(key, [[thread, step]]);
    }
  }
  return new Map([...visits].map(([key, steps]) => {
    steps.sort(([, one], [, other]) => one.arrived - other.arrived);
    const here = run.positions.filter(({ lines }) => lines.map(lineKey).includes(key));
    const now = steps.findIndex(([, step]) => step === chosen);
    // Each further click selects the previous step of the line.
    const [thread, step] = steps.at(Math.max(now, 0) - 1)!;
    const last = steps.at(-1)![1];
    const states = [...new Set(here.map(({ state }) => state))].join(", ");
    const where = here.length > 1 ? ` in ${count(here.length, "branch", "branches")}` : "";
    const past = [last.problem && "raised", steps.length > 1 && count(steps.length, "step")].filter(Boolean).join(", ");
    return [key, {
      tone: here.length ? { running: "busy", stopped: "wait", failed: "bad" }[here[0]!.state] ?? "neutral" : last.problem ? "bad" : tone(last.status),
      note: here.length ? states + where : past, isCurrent: here.length > 0, isChosen: now >= 0, choose: () => choose(thread.number, step.position),
    }];
  }));
}

/** The history as text, which is accessible and can be searched, copied and shared. */
function Text({ run }: { run: Run }) {
  const { data, error } = useView<{ text: string }>("text", { id: run.id }, run.ended === null ? 3 : 30);
  return data ? <pre class="whole" tabIndex={0} aria-label="What happened"><bdi>{data.text}</bdi></pre> : <Waiting error={error} />;
}

function Relatives({ run }: { run: Run }) {
  return (
    <>
      {run.events.length > 0 && (
        <Section title="Events that no step has received yet">
          <Values of={run.events.map(({ name, content }) => ({ name, value: content }))} run={run.id} />
        </Section>
      )}
      {run.children.length > 0 && (
        <Section title="Child runs" aside={<a href={to("runs", { parent: run.id })}>As a list</a>}>
          <ul class="waits children">
            {run.children.map((child) => (
              <li key={child.id}><a href={to("run", { id: child.id })} data-row><bdi>{child.id}</bdi></a><bdi>{child.workflow}</bdi><Status of={child.status} /></li>
            ))}
          </ul>
        </Section>
      )}
    </>
  );
}
