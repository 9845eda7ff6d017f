// The shapes of a diagram, as `littlehorse._web.dashboard.diagram` lays them out, and the words for kinds of steps.

import type { CardTimes, Node, StepNumbers } from "../shapes";

export interface Line { shape: "line"; points: [number, number][]; style: string; isTaken: boolean; hasArrow: boolean }

/** The visits of a step in one thread of a run. */
export interface Visits { run: string; thread: number; positions: number[] }

/** `status` is missing in the diagram of a workflow, and empty if a run has not reached the box. */
export interface Box {
  shape: "card" | "frame" | "pill" | "dot" | "label" | "bar";
  x: number; y: number; width: number; height: number; title: string; kind?: string; isTaken?: boolean;
  /** Identifies a box that can be selected or opened. */
  key?: string;
  /** The node of a step, with its ThreadSpec and its workflow. */
  node?: string; thread?: string; workflow?: string; hasTimeout?: boolean; lines?: number;
  /** For whom or how long a step waits. */
  about?: string; aboutLines?: number;
  /** In the diagram of a workflow, the names under which a step has its times, and a label its share. */
  card?: string; decision?: string;
  status?: string; isHandled?: boolean; took?: number | null; note?: string; place?: Visits;
  /** `isPartial`: there may be more visits. */
  visits?: number; isPartial?: boolean;
  /** Set if the box can be opened and closed. */
  isOpen?: boolean;
  headerHeight?: number;
  child?: { workflow: string; run: string | null };
  /** The threads that share a frame, by status, and the one that the frame shows. */
  counts?: { status: string; count: number; first: number; isHandled: boolean }[];
  pager?: { key: string; title: string; previous: number; next: number };
}

/** What the runs of a workflow say about a box. */
export interface Figures { numbers?: StepNumbers | undefined; times?: CardTimes | undefined; isSlowest?: boolean; share?: number | undefined }

export interface Drawing { width: number; height: number; axis: number; shapes: (Line | Box)[] }

const KIND: Record<string, string> = {
  task: "task", external_event: "waits for event", user_task: "user task", sleep: "sleeps", throw_event: "throws event",
  start_thread: "starts thread", start_multiple_threads: "starts threads", wait_for_threads: "waits for branches",
  run_child_wf: "child run", wait_for_child_wf: "waits for run", wait_for_condition: "waits until",
};
const OTHER_KIND: Record<string, string> = { entrypoint: "start", exit: "end", nop: "code", recursion: "starts itself again" };

export function kindWord(kind: string): string {
  return KIND[kind] ?? OTHER_KIND[kind] ?? kind;
}

/** Returns whether a node only connects steps. */
export function isPoint(node: Node): boolean {
  return !(node.kind in KIND);
}
