// Column charts, and the one that answers "since when": runs that ended in each ten minutes, with deployments.

import { to } from "./address";
import { Waiting } from "./parts";
import { useView, type View } from "./server";
import { clock, count, duration, minuteOf, zone } from "./text";

interface Deployment { workflow: string; version: string; at: number }
export interface History { from: number; bar: number; completed: number[]; failed: number[]; deployments: Deployment[]; hasMore: boolean }
interface Mark { at: number; of: Deployment[]; hasMore: boolean }

const HOUR_MS = 3_600_000;
// A failure that began within this time after a deployment is shown with it.
const EFFECT_MS = HOUR_MS;
const LABELS_MAX = 7;
const HEIGHT = 100;
// A single run is visible among thousands.
const HEIGHT_MIN = 3;
const TICKS = new Intl.NumberFormat("en", { notation: "compact" });
// Share of the chart's width that the label of a deployment needs.
const LABEL_SHARE = 0.14;

/** Returns the history of a workflow, or of all. It changes slowly, so that it is requested once per minute. */
export function useHistory(workflow?: string): View<History> {
  return useView<History>("history", { workflow }, 60);
}

/** Returns the deployment of a workflow shortly before a moment, if there was one. The first version changes nothing. */
export function deploymentBefore({ deployments }: History, workflow: string, at: number): Deployment | undefined {
  const latest = deployments.find((one) => one.workflow === workflow && one.at <= at);
  return latest && latest.version !== "0.0" && at - latest.at < EFFECT_MS ? latest : undefined;
}

/** With `isWell`, no failure needs attention any more. */
export function HistoryChart({ of: { data: history, error }, workflow, isWell }: { of: View<History>; workflow?: string; isWell?: boolean | undefined }) {
  zone.use();
  if (!history) return <div class="since"><Waiting error={error} /></div>;
  const { from, bar, completed, failed } = history;
  const bars = completed.length;
  const end = from + bars * bar;
  const place = (at: number) => `${(100 * (at - from)) / (end - from)}%`;
  const marks = group(history, end);
  return (
    <div class={isWell ? "since settled" : "since"}>
      {!completed.some(Boolean) && <p class="soft">No run has completed in the last {duration(bars * bar, true)}.</p>}
      <Bars name="failed" numbers={failed} history={history} isPast={isWell} />
      <Bars name="completed" numbers={completed} history={history} />
      <div class="hours" aria-hidden="true">{hours(from, end).map((at) => <span key={at} style={{ left: place(at) }}>{minuteOf(at)}</span>)}</div>
      <div class="marks">
        {marks.map((mark, index) => {
          const [next, before] = [(marks[index + 1]?.at ?? end) - mark.at, mark.at - (marks[index - 1]?.at ?? from)];
          const needed = LABEL_SHARE * (end - from);
          const side = next >= needed ? "after" : before >= needed && (index === 0 || before >= 2 * needed) ? "before" : "none";
          const space = `${(100 * (side === "before" ? before : next)) / (end - from)}%`;
          return <Deployed key={mark.at} mark={mark} side={side} left={place(mark.at)} space={space} workflow={workflow} />;
        })}
      </div>
      <small class="soft">One bar per {duration(bar, true)}.{failed.some(Boolean) && (isWell ? " These failures have been dealt with since." : " Failures stay in the chart after a repair.")}</small>
    </div>
  );
}

/** Groups the deployments of the same bar. */
function group({ from, bar, deployments, hasMore }: History, end: number): Mark[] {
  const marks = new Map<number, Deployment[]>();
  for (const one of deployments) {
    const at = from + Math.floor((one.at - from) / bar) * bar + bar / 2;
    if (one.at >= from && one.at < end) marks.set(at, [...(marks.get(at) ?? []), one]);
  }
  return [...marks].map(([at, of]) => ({ at, of, hasMore: hasMore && of.at(-1) === deployments.at(-1) })).sort((one, other) => one.at - other.at);
}

function Deployed({ mark, side, left, space, workflow }: {
  mark: Mark; side: string; left: string; space: string; workflow: string | undefined;
}) {
  const [first, ...others] = mark.of;
  const name = others.length ? (mark.hasMore ? "more than " : "") + count(mark.of.length, "deployment") : `${workflow ? "version" : first!.workflow} ${first!.version}`;
  const all = mark.of.map((one) => `${one.workflow} ${one.version}, ${clock(one.at)}`).join("\n");
  return (
    <a class={`mark ${side}`} style={{ left, maxWidth: side === "none" ? undefined : space }} title={all} aria-label={`${name}. Deployed: ${all}`}
      href={others.length ? to("workflows") : to("workflow", { name: first!.workflow, version: first!.version })}>
      {side !== "none" && <bdi>{name}</bdi>}
    </a>
  );
}

/** One row of bars with a scale of its own, so that few failures are visible among many completed runs. */
function Bars({ name, numbers, history: { from, bar }, isPast }: { name: "failed" | "completed"; numbers: number[]; history: History; isPast?: boolean | undefined }) {
  const most = Math.max(...numbers);
  const total = numbers.reduce((sum, number) => sum + number, 0);
  const first = numbers.findIndex((number) => number > 0);
  if (!total) return null;
  const peak = `most ${most.toLocaleString("en")} at ${clock(from + numbers.indexOf(most) * bar)}`;
  const label = `${count(total, "run")} ${name} since ${clock(from + first * bar)}, ${peak}`;
  const columns = numbers.map((number, index) => ({
    title: `${clock(from + index * bar)}: ${number.toLocaleString("en")} ${name}`, all: number, failed: name === "failed" ? number : 0,
  }));
  return (
    <div class="bars">
      <p><strong class={name === "failed" ? "bad" : ""}>{total.toLocaleString("en")}</strong> {name}{isPast && " earlier"}</p>
      <Plot columns={columns} label={label} />
    </div>
  );
}

/** Columns with a vertical axis. `failed` is the part of `all` that is red. */
export function Plot({ columns, label }: { columns: { title: string; all: number; failed: number }[]; label: string }) {
  const top = axisTop(Math.max(...columns.map(({ all }) => all)));
  const column = (index: number, number: number, name: string) => {
    const height = Math.max(HEIGHT_MIN, (HEIGHT * number) / top);
    return number > 0 && <rect class={name} x={index + 0.12} width=".76" y={HEIGHT - height} height={height} />;
  };
  return (
    <div class="plot">
      <div class="axis" aria-hidden="true">{[top, top / 2, 0].map((tick) => <span key={tick}>{TICKS.format(tick)}</span>)}</div>
      <svg viewBox={`0 0 ${columns.length} ${HEIGHT}`} preserveAspectRatio="none" role="img" aria-label={label}>
        <path d={`M0 0H${columns.length}M0 ${HEIGHT / 2}H${columns.length}`} />
        {columns.map(({ title, all, failed }, index) => (
          <g key={index}>
            <title>{title}</title>
            <rect class="hit" x={index} width="1" y="0" height={HEIGHT} />
            {all > failed && column(index, all, "all")}{column(index, failed, "failed")}
          </g>
        ))}
      </svg>
    </div>
  );
}

/** Returns a round number of at least `most`, whose half is a whole number. */
function axisTop(most: number): number {
  const unit = 10 ** Math.floor(Math.log10(Math.max(1, most)));
  return [2, 4, 6, 8, 10].map((factor) => factor * unit).find((top) => top >= most)!;
}

/** Returns the full hours of the time axis, as few as have space. */
function hours(from: number, end: number): number[] {
  const step = [1, 2, 3, 4, 6].find((step) => (end - from) / HOUR_MS / step <= LABELS_MAX) ?? 12;
  const found = [];
  for (let at = Math.ceil(from / HOUR_MS) * HOUR_MS; at < end; at += HOUR_MS) {
    if (Number.parseInt(minuteOf(at)) % step === 0) found.push(at);
  }
  return found;
}
