// The details of the selected row of the tree of calls.

import { AsItWas, Rerun } from "../correction";
import { Moment, RunOfValues, Status, Values } from "../parts";
import { IfPermitted } from "../permitted";
import { useView } from "../server";
import type { Named, Run } from "../shapes";
import { SourceLineOf, StepPanel } from "../step";
import { duration } from "../text";
import { LogOfRow } from "./log";
import type { Call } from "./shapes";

const KINDS: Record<string, string> = { helper: "function", group: "calls that run side by side", intervention: "from outside the run" };

export function CallDetails({ run, call }: { run: Run; call: Call }) {
  // The end of a branch stands for a helper that has raised an exception before its first step.
  // The end of the run has the details of the call whose exception has caused it.
  if (call.step && (call.step.kind === "exit" ? !call.step.thread : call.kind === "step" || call.kind === "attempt")) {
    return <StepDetails run={run} of={call.run} thread={call.step.thread} position={call.step.position} source={call.source} />;
  }
  return (
    <>
      <header class="row"><h2><bdi>{call.name}</bdi></h2><Status of={call.status} /></header>
      <p class="soft">
        {KINDS[call.kind] ?? call.kind}, <Moment at={call.started} />{call.ended !== null && call.ended > call.started && `, took ${duration(call.ended - call.started)}`}
        {call.summary && <><br /><bdi>{call.summary}</bdi></>}
      </p>
      <SourceLineOf source={call.source} />
      {call.error && <div class="problem"><pre tabIndex={0} aria-label="Error"><bdi>{call.error}</bdi></pre></div>}
      {call.kind === "workflow" && <Inputs run={run.id} />}
      {call.kind === "workflow" && run.status === "COMPLETED" && run.result && <><h3>Output</h3><Values of={[{ name: "result", value: run.result }]} run={run.id} /></>}
      <LogOfRow run={run} call={call} />
    </>
  );
}

/** A step of the run `of`, which is this run or one below it, and what can be done from there. */
export function StepDetails({ run, of, thread, position, source }: { run: Run; of: string; thread: number; position: number; source?: Call["source"] }) {
  const isOwn = position > 0 && of === run.id;
  return (
    <>
      <RunOfValues.Provider value={of}>
        <StepPanel run={of} thread={thread} position={position} isPython={run.workflow.isPython || Boolean(source)} source={source ?? null} />
      </RunOfValues.Provider>
      {isOwn && <AsItWas run={run} thread={thread} position={position} />}
      {isOwn && !run.parent && <IfPermitted to="operate"><Rerun key={`${run.id} ${thread} ${position}`} run={run} thread={thread} position={position} isMain={Boolean(run.rescue?.refusal) && !run.stands[0]?.rerun} /></IfPermitted>}
    </>
  );
}

/** The input with which a run has started, whatever the workflow has assigned since. */
function Inputs({ run }: { run: string }) {
  const { data } = useView<{ values: Named[]; unknown: string[]; masked: string[] }>("inputs", { id: run, brief: "1" }, 300);
  if (!data?.values.length && !data?.unknown.length) return null;
  const hidden = data.unknown.map((name) => ({ name, value: { type: "str", text: data.masked.includes(name) ? "*****" : "(not recorded)" } }));
  return <><h3>Input</h3><Values of={[...data.values, ...hidden]} run={run} /></>;
}
