// The timeline of a run: its threads and child runs below each other, with loops folded. The server returns only what
// is large enough to see, so the page is as fast with 100,000 steps as with ten.

import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { change, go, read, to } from "./address";
import { statusWord, tone, Trouble, Waiting } from "./parts";
import { useView } from "./server";
import type { StepStatistics } from "./shapes";
import { clock, count, duration, zone } from "./text";
import "./timeline.css";
import { endOf, type Item, labelOf, named, place, type Span, type TimelineNode, Track, type Wait } from "./track";

interface Lane { name: string; depth: number; threads: number; thread: number; items: Item[] }
interface Round { thread: number; position: number; title: string; round: number; rounds: number; slowest: number; from: number; to: number; items: Item[] }
interface Child { id: string; workflow: string; status: string; started: number; ended: number | null }
interface Timeline {
  id: string; workflow: string; version: string; started: number; ended: number | null; steps: number; isComplete: boolean;
  nodes: TimelineNode[]; parts: Partial<Record<Wait, number>>;
  lanes: Lane[]; threadsLeftOut: number; opened: Round[]; children: Child[]; hasMoreChildren: boolean;
}

const WAITS: [Exclude<Wait, "">, string][] = [
  ["work", "working"], ["queue", "in the queue"], ["people", "waiting for people"], ["event", "waiting for events"], ["time", "sleeping"], ["others", "waiting for threads and runs"],
];
// Child runs that are open from the beginning.
const OPEN_CHILDREN = 3;
// The server merges only steps that are shorter than this share of the visible time.
const MERGED_SHARE = 1 / 30;

/** Returns the timeline, and requests further steps until the server has read all of them. */
function useTimeline(id: string, window: Span | undefined, open: string[]): { data: Timeline | undefined; error: ReturnType<typeof useView>["error"] } {
  const [part, next] = useState(0);
  const last = useRef<Timeline | undefined>(undefined);
  const fields = { id, open, from: window && String(window.from), to: window && String(window.to), part: part ? String(part) : undefined };
  const { data, error } = useView<Timeline>("timeline", fields, last.current?.ended ? 30 : 3);
  if (data) last.current = data;
  useEffect(() => {
    if (data && !data.isComplete) next(part + 1);
  }, [data]);
  return { data: data ?? last.current, error };
}

/** Returns the usual duration of each step, by thread and node. */
function useUsual(name: string, version: string): Map<string, number> {
  const { data } = useView<StepStatistics>(name && "steps", { name, version }, 300);
  return new Map(data?.steps.flatMap(({ thread, node, median }) => (median ? [[`${thread} ${node}`, median]] : [])));
}

export interface Chosen { run: string; thread: number; position: number }

export function TimelineView({ id, chosen, choose }: { id: string; chosen: Chosen; choose: (step: Chosen) => void }) {
  zone.use();
  const { fields } = read();
  const zoomed = /^(\d+)-(\d+)$/.exec(fields.get("zoom") ?? "");
  const window = zoomed ? { from: Number(zoomed[1]), to: Number(zoomed[2]) } : undefined;
  const open = (fields.get("open") ?? "").split(",").filter(Boolean);
  const { data, error } = useTimeline(id, window, open);
  if (!data) return <Waiting error={error} />;
  const whole = { from: data.started, to: Math.max(data.ended ?? Date.now(), data.started + 1) };
  const shown = window ?? whole;
  const zoom = (next: Span | undefined) => {
    const from = Math.max(whole.from, Math.floor(next?.from ?? 0));
    const end = Math.min(whole.to, Math.ceil(next?.to ?? Infinity));
    change({ zoom: next && end - from < whole.to - whole.from ? `${from}-${Math.max(end, from + 2)}` : undefined });
  };
  const scale = (factor: number) => () => {
    const half = ((shown.to - shown.from) * factor) / 2;
    const middle = (shown.from + shown.to) / 2;
    zoom({ from: middle - half, to: middle + half });
  };
  const ticks = ticksOf(shown, data.started);
  const share = (ms: number) => `${(100 * ms) / (shown.to - shown.from)}%`;
  const frame = { span: shown, chosen, choose, zoom };
  return (
    <div class="timeline" style={{ "--first-tick": share(ticks.first - shown.from), "--tick": share(ticks.step) }}>
      <Trouble error={error} />
      <header class="row">
        <Slowest data={data} open={open} isZoomed={Boolean(window)} {...frame} />
        <span class="zoom" role="group" aria-label="Zoom">
          <button type="button" aria-label="Zoom in" onClick={scale(0.5)}>+</button>
          <button type="button" aria-label="Zoom out" disabled={!window} onClick={scale(2)}>−</button>
          <button type="button" disabled={!window} onClick={() => zoom(undefined)}>Whole run</button>
        </span>
      </header>
      <Ruler span={shown} start={data.started} zoom={zoom} />
      <div><Lanes data={data} open={open} {...frame} /></div>
      {data.isComplete && <Legend parts={data.parts} />}
      {data.threadsLeftOut > 0 && <p class="soft">{count(data.threadsLeftOut, "further thread")} at this time. Zoom in to see them.</p>}
    </div>
  );
}

interface Frame { span: Span; chosen: Chosen; choose: (step: Chosen) => void; zoom: (span: Span) => void }

/** The actions on the items of one run. */
interface Actions {
  isChosen(item: Item): boolean; act(item: Item): void; zoom(item: Item): void;
  /** Opens a round of a loop; below 0 = closes it. */
  toggle(loop: { thread: number; position: number }, round: number): void;
}

function actionsOf(run: string, open: string[], isChild: boolean, { chosen, choose, zoom }: Frame): Actions {
  const prefix = ({ thread, position }: { thread: number; position: number }) => `${thread}-${position}-`;
  const actions: Actions = {
    isChosen: (item) => chosen.run === run && chosen.thread === item.thread && chosen.position === item.position && !item.rounds && !item.steps,
    zoom: (item) => zoom({ from: item.from - 1, to: endOf(item) + 1 }),
    toggle(loop, round) {
      // The rounds of a child run open on its own page.
      if (isChild) return go("run", { id: run, view: "timeline", open: `${prefix(loop)}${round}` });
      const others = open.filter((one) => !one.startsWith(prefix(loop)));
      change({ open: [...others, ...(round < 0 ? [] : [`${prefix(loop)}${round}`])].join(",") || undefined });
    },
    act(item) {
      if (item.rounds) actions.toggle(item, open.some((one) => one.startsWith(prefix(item))) ? -1 : item.slowest!);
      else if (item.steps) actions.zoom(item);
      else choose({ run, thread: item.thread, position: item.position });
    },
  };
  return actions;
}

/** Names the step or loop of the run that took longest. Waits for other threads do not count, since their steps do. */
function Slowest({ data, open, isZoomed, ...frame }: Frame & { data: Timeline; open: string[]; isZoomed: boolean }) {
  const usual = useUsual(data.workflow, data.version);
  const took = (item: Item) => endOf(item) - item.from;
  const items = data.lanes.flatMap((lane) => lane.items).filter((item) => item.wait !== "others" && !item.steps);
  const slowest = items.reduce<Item | undefined>((best, item) => (!best || took(item) > took(best) ? item : best), undefined);
  if (!data.isComplete) return <p role="status" class="slowest soft">{count(data.steps, "step")} read, more follow…</p>;
  // A longer step could be among the merged ones.
  const hasMerged = data.lanes.some((lane) => lane.items.some((item) => item.steps));
  if (!slowest || (hasMerged && took(slowest) < MERGED_SHARE * (frame.span.to - frame.span.from))) return <p />;
  return (
    <p class="slowest">Slowest{isZoomed && " in this time"}:{" "}
      <button type="button" onClick={() => actionsOf(data.id, open, false, frame).act(slowest)}>
        {slowest.rounds ? `${count(slowest.rounds, "round")} of ${slowest.title}, ${duration(took(slowest))}` : labelOf(named(slowest, data.nodes, usual))}
      </button>
    </p>
  );
}

function Lanes({ data, open = [], depth = 0, ...frame }: Frame & { data: Timeline; open?: string[]; depth?: number }) {
  const usual = useUsual(data.workflow, data.version);
  const actions = actionsOf(data.id, open, depth > 0, frame);
  const track = (items: Item[], label: string, span: Span) =>
    <Track bars={items.map((item) => named(item, data.nodes, usual))} label={label} span={span} {...actions} />;
  return (
    <>
      {data.lanes.map((lane) => {
        // The lane of a child run already has the name of its workflow.
        const name = lane.thread ? lane.name : depth ? "" : data.workflow;
        return (
          <div key={`${lane.thread} ${lane.name}`}>
            <div class="lane" style={{ "--depth": depth + lane.depth }}>
              <span class="name" title={name}><bdi>{name}</bdi>{lane.threads > 1 && ` × ${lane.threads.toLocaleString("en")}`}</span>
              {track(lane.items, lane.name, frame.span)}
            </div>
            {data.opened.filter(({ thread }) => thread === lane.thread || lane.items.some((item) => item.thread === thread)).map((round) => (
              <OpenRound key={`${round.thread} ${round.position}`} round={round} toggle={(number) => actions.toggle(round, number)}>
                {track(round.items, `Round ${round.round}`, round)}
              </OpenRound>
            ))}
          </div>
        );
      })}
      {data.children.map((child, index) => <ChildLane key={child.id} child={child} depth={depth + 1} isFirst={depth < 2 && index < OPEN_CHILDREN} {...frame} />)}
      {data.hasMoreChildren && <p class="soft">These are the first {data.children.length} child runs. <a href={to("runs", { parent: data.id })}>List all of them</a></p>}
    </>
  );
}

/** One round of a loop, in a scale of its own. */
function OpenRound({ round, toggle, children }: { round: Round; toggle: (round: number) => void; children: ComponentChildren }) {
  const show = (number: number) => toggle(Math.max(1, Math.min(round.rounds, number)));
  return (
    <div class="round" role="group" aria-label={`Round ${round.round} of ${round.title}`}>
      <p class="row">
        <span>
          <label>Round <input key={round.round} type="text" inputMode="numeric" defaultValue={String(round.round)} size={6}
            onChange={(event) => show(Number(event.currentTarget.value.replace(/\D/g, "")) || 1)} /></label>
          {" "}of {round.rounds.toLocaleString("en")} · {duration(round.to - round.from)}
        </span>
        <button type="button" disabled={round.round === 1} onClick={() => show(round.round - 1)}>Previous</button>
        <button type="button" disabled={round.round === round.rounds} onClick={() => show(round.round + 1)}>Next</button>
        <button type="button" disabled={round.round === round.slowest} onClick={() => show(round.slowest)}>Slowest</button>
        <button type="button" onClick={() => toggle(-1)}>Close</button>
      </p>
      {children}
    </div>
  );
}

function ChildLane({ child, depth, isFirst, ...frame }: Frame & { child: Child; depth: number; isFirst: boolean }) {
  const [isOpen, open] = useState(isFirst);
  const end = child.ended ?? Date.now();
  return (
    <>
      <div class="lane child" style={{ "--depth": depth }}>
        <span class="name">
          <button type="button" class="quiet" aria-expanded={isOpen} aria-label={`Steps of run ${child.id}`} onClick={() => open(!isOpen)}>{isOpen ? "▾" : "▸"}</button>
          <bdi title={child.workflow}>{child.workflow}</bdi>
        </span>
        <div class="track">
          <a class={`bar-of-run status ${tone(child.status)}`} href={to("run", { id: child.id, view: "timeline" })} style={place(frame.span, child.started, end)}
            title={`Run ${child.id}, ${statusWord(child.status)}`}>
            {child.status !== "COMPLETED" && `${statusWord(child.status)} `}{duration(end - child.started)}
          </a>
        </div>
      </div>
      {isOpen && <ChildSteps id={child.id} depth={depth} {...frame} />}
    </>
  );
}

function ChildSteps({ id, depth, ...frame }: Frame & { id: string; depth: number }) {
  const { data, error } = useTimeline(id, { from: Math.floor(frame.span.from), to: Math.ceil(frame.span.to) }, []);
  return data ? <Lanes data={data} depth={depth} {...frame} /> : <Waiting error={error} />;
}

function Legend({ parts }: { parts: Timeline["parts"] }) {
  return (
    <ul class="legend waits-of-run" aria-label="What the time was spent on, in all threads">
      <li class="soft">In all threads, without child runs:</li>
      {WAITS.filter(([wait]) => parts[wait]).map(([wait, word]) => (
        <li key={wait}><span class={`parts ${wait}`} aria-hidden="true" /> {word} <strong>{duration(parts[wait]!)}</strong></li>
      ))}
      <li><span class="usual" aria-hidden="true" /> usual duration</li>
    </ul>
  );
}

const STEPS_MS = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000, 15_000, 30_000, 60_000, 120_000, 300_000, 600_000, 900_000, 1_800_000,
  3_600_000, 7_200_000, 21_600_000, 43_200_000, 86_400_000, 172_800_000, 604_800_000, 2_592_000_000, 7_776_000_000, 31_536_000_000];
const DAY_MS = 86_400_000;

/** Returns the first visible tick of the time axis, and the time between ticks. They are counted from `start` on. */
function ticksOf({ from, to: end }: Span, start: number): { first: number; step: number } {
  const step = STEPS_MS.find((ms) => (end - from) / ms <= 6) ?? end - from;
  return { first: start + Math.ceil((from - start) / step) * step, step };
}

/** The time axis. Dragging over a part of it zooms in. */
function Ruler({ span, start, zoom }: { span: Span; start: number; zoom: (span: Span) => void }) {
  const [drag, set] = useState<Span>();
  const at = (event: PointerEvent) => {
    const box = (event.currentTarget as HTMLElement).getBoundingClientRect();
    return span.from + (span.to - span.from) * Math.max(0, Math.min(1, (event.clientX - box.left) / box.width));
  };
  const width = span.to - span.from;
  const { first, step } = ticksOf(span, start);
  const marks = Array.from({ length: Math.floor((span.to - first) / step) + 1 }, (_, index) => first + index * step);
  // Far from the start, durations would be rounded to the same text.
  const origin = first - start > 20 * step ? first : start;
  const label = (ms: number) => (width > DAY_MS ? clock(ms) : ms === start ? "0" : ms === origin ? duration(ms - start) : `${origin === start ? "" : "+"}${duration(ms - origin)}`);
  const end = () => {
    if (drag && Math.abs(drag.to - drag.from) > width / 100) zoom({ from: Math.min(drag.from, drag.to), to: Math.max(drag.from, drag.to) });
    set(undefined);
  };
  return (
    <div class="lane">
      <span />
      <div class="ruler" title="Drag to zoom in" onPointerDown={(event) => {
        event.currentTarget.setPointerCapture(event.pointerId);
        set({ from: at(event), to: at(event) });
      }} onPointerMove={(event) => drag && set({ ...drag, to: at(event) })} onPointerUp={end} onPointerCancel={() => set(undefined)}>
        {marks.map((ms) => <span key={ms} style={{ left: `${(100 * (ms - span.from)) / width}%` }}>{label(ms)}</span>)}
        {drag && <span class="drag" style={place(span, Math.min(drag.from, drag.to), Math.max(drag.from, drag.to))} />}
      </div>
    </div>
  );
}
