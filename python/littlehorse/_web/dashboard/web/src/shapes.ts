// Types of the server's views. Times are milliseconds since 1970.

/** `isCut`: the text is only the beginning of the value. `isPart`: a cell of a list shows some parts of it. */
interface FileLink { name: string; text: string; sha256: string }
export interface Value { type: string; text: string; isCut?: boolean; isPart?: boolean; files?: FileLink[] }
export interface Named { name: string; value: Value; conversation?: ConversationPage; files?: FileLink[] }
interface MessagePart { role: string; tool: string; text: string }
export interface ConversationPage { start: number; total: number; size: number; messages: MessagePart[][] }

/** `since` is null if the run does not record when this state began. */
export interface WaitReason {
  kind: string; subject: string; words: string; moment: number | null;
  thread: number; position: number; since: number | null;
  failure?: string; text?: string; cause?: string; child?: string | null; rescued?: number; rerun?: string | null; queue?: string;
  /** What an awaited child run, or a run below it, waits for. */
  below?: { run: string; workflows: string[]; stands: WaitReason } | null;
}

export interface Row {
  id: string; workflow: string; version: string; status: string;
  started: number; ended: number | null;
  about: Named[]; stands: WaitReason | null; others: number; values: Record<string, Value>;
}

export interface Failures {
  workflow: string; status: string; step: string; failure: string; text: string; cause: string; causeId: string; wrapsError: boolean;
  count: number; first: number; last: number; sample: string; acknowledged: { at: number; by: string } | null;
}
/** `parents`: the runs that failed only because they waited for these. `outage`: the place of the same cause in `Now.failing`. */
export interface Incident extends Failures { bug: { exception: string; place: string } | null; isOfCleanup: boolean; isJob: boolean; isCurrent: boolean; hasFailedSince: boolean; parents: Failures[]; versions: string[]; outage: number | null }
/** Of the `runs` of a version and later ones, `failed` failed at a step; at least as many, unless `isExact`. */
export interface VersionShare { version: string; failed: number; runs: number; isExact: boolean }

export interface Queue {
  name: string; title: string; isOfWorkflow: boolean; waiting: number; oldest: number | null; workers: { id: string; heardOf: number }[];
  /** Tasks wait, and no worker takes them, even if some are still listed. */
  isUnserved: boolean;
  /** Why a worker has declined the oldest task of an unserved queue; empty if none has. */
  declineReason: string;
}

/** The tasks whose attempts keep failing with one error, with some of their runs. `retried`: those whose calls are in a backoff. */
export interface Outage {
  tasks: { name: string; title: string; cause: string }[]; calls: number; hasMore: boolean; retried: string[]; text: string; first: number; attempts: number;
  workflows: string[]; runs: { id: string; about: Named[] }[]; acknowledged: { at: number; by: string } | null;
}

/** A sentence about the servers, with its urgency. */
export interface Advice { tone: "bad" | "wait" | "busy" | "good"; text: string }

export interface Now {
  servers: Advice[]; failed: number; failedEarlier: number; failures: Incident[]; share: VersionShare | null; known: Incident[]; exceptions: Incident[];
  leftOut: number; days: number; queues: Queue[]; paused: Queue[]; repairs: Repair[]; handlers: FailedHandlers[];
  failing: Outage[]; retrying: string[]; hasStopped?: boolean; needsPerson: boolean; gaps?: string[]; halted: Row[]; waiting: Row[]; recent: Row[];
}

/** The failed handlers of one event of a workflow. A blocked handler waits at its failed call; any other has ended. */
export interface FailedHandlers { workflow: string; event: string; isHeld: boolean; state: string; isOutdated: boolean; text: string; count: number; last: number; runs: string[] }

/** `parents`: the runs that have started before this page, but have children on it. */
export interface Runs { rows: Row[]; columns: string[]; inOtherCase: string[]; parents: Row[]; next: string | null; until: number | null; lookedAt: number; total: number | null }

/** `isOutdated`: a rescue could take a newer version. */
export interface Rescue { refusal: string; canSkip: boolean; skipped: string; ownSkip: string; canForce: boolean; canPreview: boolean; isOutdated: boolean }
export interface Repair {
  /** `choices`: its further options in words. `preview`: what it has found before its trial, if it begins with that. */
  choices: string[]; preview: { isComplete: boolean; runs: number; repeats: { step: string; runs: number }[] } | null;
  id: string; created: number; workflow: string; step: string; cause: string; does: string; skips: boolean; migrates: boolean;
  plan: string; from: string; variables: string[];
  state: "tries" | "tried" | "works" | "paused" | "stopped" | "done";
  rate: number; good: number; same: number; other: number; refused: number; open: number;
  /** `pending`: those of the `good` runs that move to the new version later. */
  pending: number; isIncomplete: boolean; isEndedEarly: boolean;
}
export interface RunResult { run: string; result: "good" | "same" | "other" | "refused"; text: string; isPending?: boolean }

export interface Edge { when: string; sets: string[] }
export interface Node {
  name: string; kind: string; title: string; lines: SourceLine[]; facts: [string, string][];
  handlers: { thread: string; of: string }[]; edges: Edge[];
}
export interface Variable {
  name: string; type: string; annotation: string; isRequired: boolean; isSearchable: boolean; isMasked: boolean; isInherited: boolean;
  /** A local of a Python workflow is no input. */
  isLocal: boolean; default: Value | null;
}
/** A variable or a searchable field. `kind` is that of `littlehorse._runs.search.kinds`. */
export interface FilterableValue { name: string; kind: string; choices: string[] | null }
export interface ThreadSpec {
  name: string; title: string; nodes: Node[]; variables: Variable[]; interrupts: { event: string; thread: string }[];
}
export interface SourceFunction { name: string; file: string; firstLine: number; lines: string[] }
/** The index of a function in `Workflow.source`, and a line of its file. */
export type SourceLine = [number, number];
export interface Workflow {
  name: string; version: string; created: number; parent: string; threads: ThreadSpec[]; isPython: boolean; source: SourceFunction[];
}

/** Numbers of a step: threads that are there now, recent failures, and its share of the duration. */
export interface StepNumbers {
  thread: string; node: string; title: string; here: number; stopped: number; errors: number; exceptions: number;
  median: number | null; share: number;
}
/** The sampled visits of one card. `here` is its part of the threads at its node; null if the sample has none of those. */
export interface CardTimes {
  thread: string; node: string; finished: number; usual: number | null; slow: number | null;
  here: number | null; isEstimate: boolean; usualSince: number | null; longestSince: number | null; assignees: { name: string; share: number }[];
}
/** `branches`: the shares by decision and label. */
export interface StepStatistics {
  days: number; runs: number; isSample: boolean; population: number; hasOlder: boolean; margin: number; openRuns: number; isOpenSample: boolean; elsewhere: number; steps: StepNumbers[];
  cards: Record<string, CardTimes>; slowest: string | null; branches: Record<string, Record<string, number>>;
}

export interface Problem { name: string; message: string; told: string; content: Value | null }
export interface Step {
  position: number; node: string; title: string; kind: string; status: string;
  arrived: number; ended: number | null; attempts: number; passesOn: boolean; isHandled: boolean; lines: SourceLine[];
  problem: { name: string; text: string } | null;
}
export interface Thread {
  number: number; name: string; title: string; role: string; status: string; started: number; ended: number | null;
  error: Problem | null; haltedBy: string[]; origin: { thread: number; position: number | null } | null;
  variables: Named[]; steps: Step[];
}
/** What a task has reported: text that continues the previous one, and the part of its work that is done. */
export interface TaskProgress { thread: number; position: number; task: string; attempt: number; text: string; fraction: number | null }

export interface Run {
  id: string; parent: string | null; workflow: Workflow; status: string; started: number; ended: number | null;
  result: Value | null; about: Named[]; stands: WaitReason[]; handlers: WaitReason[]; rescue: Rescue | null; others: number; threads: Thread[];
  events: { name: string; guid: string; came: number; content: Value }[];
  children: { id: string; workflow: string; status: string }[];
  origin: { run: string; step: string } | null; reruns: string[]; scheduled: string | null; starter: string; isCancelling: boolean; hasFailedCleanup: boolean;
  failedHandlers: { event: string; message: string; time: number; isHeld: boolean; state: string }[]; canMoveHandlers: boolean;
  corrections: { name: string; thread: number; before: Value; value: Value; time: number; principal: string; tasks: string[] }[];
  positions: { thread: number; position: number; state: string; lines: SourceLine[] }[]; traceback: string;
  trace?: { id: string; url: string | null } | null;
  stepsLeftOut: number; threadsLeftOut: number; hasContinued: boolean; answeredForms: number; forcedChanges: number;
}

export interface Attempt {
  number: number; status: string; worker: string; started: number | null; ended: number | null;
  output: Value | null; problem: Problem | null; log: string; same_as: number | null;
}
/** The details of a step (see `littlehorse._runs.story.model`). `is` is the type, which determines the other fields. */
export interface Detail {
  is: string; name?: string; status?: string; inputs?: Named[]; attempts?: Attempt[]; is_withdrawn?: boolean;
  checkpoints?: { number: number; time: number | null; text: string }[];
  workers?: { id: string; heard_of: number }[] | null;
  form?: string; guid?: string; owner?: { user: string; group: string }; notes?: string; results?: Named[];
  key?: string | null; came?: number | null; content?: Value | null; until?: number; id?: string | null;
  wf_spec?: string; threads?: { number: number; state: string; status: string }[];
}
export interface StepDetail {
  title: string; node: string; kind: string; status: string; arrived: number; ended: number | null;
  detail: Detail | null; failures: { problem: Problem; is_handled: boolean }[]; error: Problem | null;
  /** The lengths of the series of equal attempts. */
  series: number[];
}
