// What the runs of a workflow say about its diagram: where they wait or fail, and from which runs that is known.

import { change, to } from "../address";
import type { CardTimes, StepNumbers, StepStatistics, Workflow } from "../shapes";
import { count, duration, percent, shortDuration } from "../text";
import { type Box, type Figures, isPoint } from "./shapes";

const PERIODS: [hours: string, text: string][] = [["1", "the last hour"], ["24", "the last 24 hours"], ["168", "the last 7 days"], ["720", "the last 30 days"], ["0", "all time"]];
export const DEFAULT_HOURS = "168";

/** Returns the figures of a card or of a decision's label. */
export function figuresOf(many: StepStatistics, box: Partial<Box>): Figures {
  if (box.decision) return { share: many.branches[box.decision]?.[box.title!] };
  const numbers = many.steps.find((one) => one.thread === box.thread && one.node === box.node);
  const times = box.card ? many.cards[box.card] : undefined;
  // The cards of one node divide its runs, as far as the sample has any of them.
  const isDivided = box.card && Object.values(many.cards).some((one) => one.thread === box.thread && one.node === box.node && one.here !== null);
  return { numbers: numbers && isDivided ? { ...numbers, here: times?.here ?? 0 } : numbers, times, isSlowest: Boolean(box.card) && box.card === many.slowest };
}

/** Returns the groups or users that have the open forms of a step, with their shares if there are several. */
export function assigneesOf({ assignees }: CardTimes): string {
  return assignees.map(({ name, share }) => (share < 1 ? `${name} (${percent(share)})` : name)).join(", ");
}

export function waitText({ here, usualSince, longestSince }: CardTimes): string {
  if (usualSince === null) return "";
  const [usual, longest] = [usualSince, longestSince!].map((since) => duration(Date.now() - since).replaceAll(" ", "\u00a0"));
  return here === 1 ? `for ${usual} so far` : `half of them for ${usual} or more${usual === longest ? "" : `, and the longest for ${longest}`}`;
}

export function durationText({ usual, slow }: CardTimes): string {
  return usual === null ? "" : `finished: usually ${shortDuration(usual)}, slow ${shortDuration(slow!)}`;
}

export function Period({ hours }: { hours: string }) {
  return (
    <label class="soft">Period <select value={hours} onChange={(event) => change({ hours: event.currentTarget.value })}>
      {PERIODS.map(([value, text]) => <option key={value} value={value}>{text}</option>)}
    </select></label>
  );
}

/** Names the slowest step, and the steps at which most runs wait or fail, with links to the runs. */
export function Findings({ workflow, many }: { workflow: Workflow; many: StepStatistics }) {
  type Step = Pick<StepNumbers, "thread" | "node">;
  const nodeOf = (one: Step) => workflow.threads.find(({ name }) => name === one.thread)?.nodes.find(({ name }) => name === one.node);
  const title = (one: Step) => nodeOf(one)?.title ?? many.steps.find(({ thread, node }) => thread === one.thread && node === one.node)?.title;
  const runs = (one: Step, status: string) => <a href={to("runs", { workflow: workflow.name, status, step: title(one) })}><bdi>{title(one)}</bdi></a>;
  const waiting = (one: CardTimes) => (
    <>
      {one.isEstimate && "About "}<strong>{count(one.here!, "run is", "runs are")} waiting{one.assignees.length > 0 && <> for <bdi>{assigneesOf(one)}</bdi></>}</strong>
      {one !== slowest && <> at {runs(one, "RUNNING")}</>}, {waitText(one)}.
    </>
  );
  // The diagram has no card on which these could be counted.
  const inCode = many.steps.filter((one) => one.errors > 0 && (!nodeOf(one) || isPoint(nodeOf(one)!)));
  const hasGroups = workflow.source.some(({ lines }) => lines.some((line) => line.includes("TaskGroup")));
  const failed = greatest(many.steps, (one) => (inCode.includes(one) ? 0 : one.errors));
  const slowest = many.slowest === null ? undefined : many.cards[many.slowest];
  const fullest = greatest(Object.values(many.cards), ({ here }) => here ?? 0);
  const others = [
    fullest && fullest !== slowest && waiting(fullest),
    failed && <>{count(failed.errors, "run")} failed at {runs(failed, "ERROR")} in {many.days} days.</>,
    ...inCode.map((one) => <>{count(one.errors, "run")} failed in the code of {runs(one, "ERROR")}{hasGroups && " or in a TaskGroup"}.</>),
    many.elsewhere > 0 && <>{count(many.elsewhere, "open run has", "open runs have")} another version.</>,
    !many.steps.length && <span class="soft">Version {workflow.version} has no runs in this period.</span>,
  ].filter(Boolean);
  return (
    <>
      {slowest && (
        <p class="slowest">
          Slowest step: <strong>{slowest.here ? runs(slowest, "RUNNING") : <bdi>{title(slowest)}</bdi>}</strong>.{" "}
          {slowest.here ? waiting(slowest) : slowest.usual !== null && `It usually takes ${duration(slowest.usual)}.`}
        </p>
      )}
      {others.length > 0 && <p class="stuck">{others.map((part, index) => <span key={index}>{part}</span>)}</p>}
    </>
  );
}

function greatest<T>(items: T[], amount: (one: T) => number): T | undefined {
  return items.reduce<T | undefined>((best, one) => (amount(one) > (best ? amount(best) : 0) ? one : best), undefined);
}

/** Explains the counters that the diagram contains, and names the samples. */
export function Legend({ many }: { many: StepStatistics }) {
  const has = (amount: (one: StepNumbers) => number) => many.steps.some((one) => amount(one) > 0);
  return (
    <p class="soft legend">
      {has(({ errors }) => errors) && <span><span class="status bad">failed</span> in {many.days} days</span>}
      {has(({ exceptions }) => exceptions) && <span><span class="status">exceptions</span> of the workflow in {many.days} days</span>}
      {has(({ stopped }) => stopped) && <span class="status wait">stopped</span>}
      {has(({ here }) => here) && <span><span class="status busy">still waiting</span> now: half of them have waited that long or longer{many.isOpenSample && `, in a sample of ${count(many.openRuns, "open run")}`}.</span>}
      {many.runs > 0 && (
        <span>
          Finished steps and shares: {many.isSample && `a random sample of ${many.runs} of `}the {many.hasOlder && "newest "}{count(many.population, "run")} that started in the period.{" "}
          {many.margin > 0 && `A share may be off by ${count(many.margin, "percentage point")}. `}
          One in ten takes the slow time or longer.
        </span>
      )}
    </p>
  );
}
