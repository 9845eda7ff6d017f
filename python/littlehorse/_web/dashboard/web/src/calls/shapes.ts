// Types of the tree of calls and of the log (see `dashboard/views/calls.py`). Times are milliseconds since 1970.

export interface Period { started: number; ended: number | null }

export interface Call {
  run: string; id: string; kind: "workflow" | "helper" | "thread" | "loop" | "group" | "step" | "attempt" | "intervention";
  name: string; arguments: string; result: string; summary: string; error: string;
  status: string; isHandled: boolean; hasFailures: boolean; started: number; ended: number | null; children: number;
  source: { function: string; file: string; line: number; text: string } | null;
  step: { thread: number; position: number; kind: string; node: string; childRun: string } | null;
}
/** `limit` is the number of its first children that a row shows; 0 if it is closed. */
export interface CallRow extends Call { depth: number; limit: number; isMatch: boolean }
/** Stands for children of `parent` that are not shown. `index` is the place of the first one. */
export interface Gap { run: string; id: string; kind: "gap"; depth: number; summary: string; started: number; ended: number | null; parent: string; index: number }

export interface Calls { rows: (CallRow | Gap)[]; chosen: Call | null; steps: number; matches: number; slowest: Call | null; longWaits: Period[]; isComplete: boolean }

/** `task` is empty for the workflow's own code. */
export interface LogEntry { time: number; level: string; text: string; task: string; step: string; attempt: number }
/** `first` is the number of the entries before these. */
export interface Log { entries: LogEntry[]; first: number; total: number; isComplete: boolean }
