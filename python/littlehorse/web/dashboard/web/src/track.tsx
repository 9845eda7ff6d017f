// The bars of one lane of a timeline. A bar whose label would cover another label moves to a further row.

import { Fragment } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { kindWord } from "./diagram/shapes";
import { count, duration } from "./text";

export type Wait = "queue" | "people" | "event" | "time" | "others" | "work" | "";
/** A step, a folded loop (`rounds`), or several short steps (`steps`). `to` 0 = it has not ended. */
export interface Item {
  thread: number; position: number; wait: Wait; from: number; to: number; state: number;
  node?: number; begun?: number; attempts?: [from: number, to: number][];
  steps?: number; rounds?: number; title?: string; median?: number; longest?: number; slowest?: number; failed?: number;
}
export interface TimelineNode { thread: string; node: string; title: string; kind: string }
export interface Span { from: number; to: number }
/** An item with its name, and its usual duration if that is known. */
export interface NamedItem { item: Item; name: string; usual: number | undefined }
/** Where a bar is drawn. `label` is the position of its label in pixels from the bar's beginning, if it has one. */
interface Placement { row: number; label?: { left: number; width: number } }

const STATES = ["in progress", "", "failed", "exception", "stopped"];
const [OPEN, DONE] = [0, 1];
const SLOW_FACTOR = 3;
const SLOW_MS = 1000;
// In pixels: the height of a row, and the space after a label.
const ROW = 44;
const GAP = 12;
// If a lane has more bars than this, only those of at least this width in pixels have labels, in this many rows.
const FEW_BARS = 12;
const LABELLED_WIDTH = 24;
const ROWS_OF_MANY = 3;

export function named(item: Item, nodes: TimelineNode[], usual: Map<string, number>): NamedItem {
  const node = nodes[item.node ?? -1];
  if (!node) return { item, name: item.title ?? "", usual: undefined };
  return { item, name: item.wait === "others" ? kindWord(node.kind) : node.title, usual: usual.get(`${node.thread} ${node.node}`) };
}

export function endOf(item: Item): number {
  return item.to || Math.max(item.from, Date.now());
}

function isSlow({ item, usual }: NamedItem): boolean {
  return usual !== undefined && endOf(item) - item.from > Math.max(SLOW_FACTOR * usual, SLOW_MS);
}

/** Returns the name and the duration of an item, with the usual one if it is much shorter. */
export function labelOf(bar: NamedItem): string {
  const { item, name, usual } = bar;
  const took = duration(endOf(item) - item.from);
  if (item.rounds) return `↻ ${name} × ${item.rounds.toLocaleString("en")}, median ${duration(item.median!)}, slowest ${duration(item.longest!)}${item.failed ? `, ${item.failed} failed` : ""}`;
  if (item.steps) return `${count(item.steps, "short step")}, ${took}`;
  return `${name} ${took}${isSlow(bar) ? `, usually ${duration(usual!)}` : ""}`;
}

function shareOf({ from, to }: Span, ms: number): number {
  return Math.max(0, Math.min(1, (ms - from) / (to - from)));
}

/** Returns the position of a bar. Parts outside of the visible time are cut off. */
export function place(span: Span, start: number, stop: number): { left: string; width: string } {
  return { left: `${100 * shareOf(span, start)}%`, width: `${100 * (shareOf(span, stop) - shareOf(span, start))}%` };
}

let ruler: CanvasRenderingContext2D | undefined;

/** Returns the width of a label in pixels, in bold, which slow and failed steps have. */
function widthOf(text: string): number {
  if (!ruler) {
    const page = getComputedStyle(document.documentElement);
    ruler = document.createElement("canvas").getContext("2d")!;
    ruler.font = `600 ${parseFloat(page.getPropertyValue("--small")) * parseFloat(page.fontSize)}px ${page.fontFamily}`;
  }
  return ruler.measureText(text).width;
}

/** Puts each bar into the first row in which its label has space. Among many bars, failed and long ones come first. */
function arrange(bars: NamedItem[], span: Span, width: number): Placement[] {
  const rows: [from: number, to: number][][] = Array.from({ length: bars.length > FEW_BARS ? ROWS_OF_MANY : FEW_BARS }, () => []);
  const placements: Placement[] = bars.map(() => ({ row: 0 }));
  const boxes = bars.map((bar, index) => ({ bar, index, from: width * shareOf(span, bar.item.from), to: width * shareOf(span, endOf(bar.item)) }));
  const hasFailed = ({ bar }: { bar: NamedItem }) => Number(bar.item.state > DONE);
  const labelled = boxes.filter((box) => bars.length <= FEW_BARS || box.to - box.from >= LABELLED_WIDTH || hasFailed(box));
  if (bars.length > FEW_BARS) labelled.sort((one, other) => hasFailed(other) - hasFailed(one) || other.to - other.from - (one.to - one.from));
  for (const { bar, index, from, to } of labelled) {
    const needed = Math.min(width, widthOf(labelOf(bar)) + GAP);
    const left = Math.min(from, width - needed);
    const right = Math.max(to, left + needed);
    const row = rows.findIndex((taken) => taken.every(([start, end]) => end <= left + 1 || start >= right - 1));
    if (row < 0) continue;
    rows[row]!.push([left, right]);
    placements[index] = { row, label: { left: left - from, width: right - left } };
  }
  return placements;
}

/** Returns the present width of an element. */
function useWidth(element: { current: HTMLElement | null }): number {
  const [width, set] = useState(0);
  useLayoutEffect(() => {
    const measure = () => set(element.current?.clientWidth ?? 0);
    // The height of a track depends on its width, and must not change while the browser reports sizes.
    const observer = new ResizeObserver(() => requestAnimationFrame(measure));
    observer.observe(element.current!);
    measure();
    return () => observer.disconnect();
  }, []);
  return width;
}

export function Track({ bars, label, span, isChosen, act, zoom }: {
  bars: NamedItem[]; label: string; span: Span; isChosen: (item: Item) => boolean; act: (item: Item) => void; zoom: (item: Item) => void;
}) {
  const track = useRef<HTMLDivElement>(null);
  const width = useWidth(track);
  const placements = arrange(bars, span, width);
  const rows = 1 + placements.reduce((last, { row }) => Math.max(last, row), 0);
  const tabbed = Math.max(0, bars.findIndex(({ item }) => isChosen(item)));
  const press = (event: KeyboardEvent) => {
    const step = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
    const buttons = [...(track.current?.querySelectorAll<HTMLElement>("button") ?? [])];
    if (!step) return;
    event.preventDefault();
    buttons[buttons.indexOf(document.activeElement as HTMLElement) + step]?.focus();
  };
  return (
    <div class="track" ref={track} style={{ height: `${rows * ROW + 4}px` }} role="group" aria-label={label} onKeyDown={press}>
      {width > 0 && bars.map((bar, index) => {
        const { item, usual } = bar;
        const { row, label: box } = placements[index]!;
        const top = `${row * ROW}px`;
        const text = [labelOf(bar), STATES[item.state]].filter(Boolean).join(", ");
        const marks = [isChosen(item) && "chosen", item.state > DONE && "bad", item.state === OPEN && "open", isSlow(bar) && "slow"];
        return (
          <Fragment key={`${item.thread} ${item.position}`}>
            {usual !== undefined && <span class="usual" aria-hidden="true" style={{ ...place(span, item.from, item.from + usual), top }} />}
            <button type="button" class={["bar-of-step", ...marks].filter(Boolean).join(" ")} style={{ ...place(span, item.from, endOf(item)), top }}
              tabIndex={index === tabbed ? 0 : -1} aria-pressed={item.rounds || item.steps ? undefined : isChosen(item)}
              aria-label={text} title={text} onClick={() => act(item)} onDblClick={() => zoom(item)}>
              {box && <span class="label" style={{ left: `${box.left}px`, maxWidth: `${box.width}px` }}>{labelOf(bar)}</span>}
              <span class="parts">{partsOf(item, span).map(([wait, share], number) => <span key={number} class={wait} style={{ flexGrow: share }} />)}</span>
            </button>
          </Fragment>
        );
      })}
    </div>
  );
}

/** Returns the visible parts of a bar with their durations: in the queue, then working, for each attempt of a task. */
function partsOf(item: Item, span: Span): [wait: Wait, ms: number][] {
  if (!item.begun || item.rounds || item.steps) return [[item.wait || "others", 1]];
  const visible = (from: number, to: number) => Math.min(to, span.to) - Math.max(from, span.from);
  const parts: [Wait, number][] = [];
  let at = item.from;
  for (const [from, stop] of item.attempts ?? [[item.begun, 0]]) {
    const end = stop || endOf(item);
    parts.push(["queue", visible(at, from)], ["work", visible(from, end)]);
    at = end;
  }
  const shown = parts.filter(([, ms]) => ms > 0);
  return shown.length ? shown : [["work", 1]];
}
