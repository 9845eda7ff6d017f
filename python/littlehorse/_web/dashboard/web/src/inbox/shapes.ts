// Types of the views of the inbox. Times are milliseconds since 1970.

import type { FieldSpec } from "../fields";
import type { ActionKind } from "../permitted";
import type { Named } from "../shapes";

/** `user` is empty if the server does not authenticate callers. A clerk has no rights other than for user tasks. */
export interface Profile {
  user: string; name: string; isClerk: boolean; mayReadAll: boolean; mayActForOthers: boolean; mayReadRuns: boolean; closedPages: string[]; closedActions: ActionKind[];
  tokenGroups: string[]; hasOmittedGroups: boolean;
}

export interface TaskId { run: string; task: string }
export interface Task extends TaskId {
  title: string; description: string; status: string; user: string; group: string;
  since: number; deadline: { at: number; what: string } | null; hint: string; about: Named[];
  /** The first short values in its form. Only lists have them. */
  resultTexts: string[];
  /** Who has handed it to `user`, whose refused answer it has, and the task that has opened because its own answer was refused. All are usually empty. */
  sender: string; refusedAuthor: string; repeatedAs: string;
  /** Who stands in for `user`, who is absent; usually empty. */
  deputy: string;
  /** It is answered, and the workflow may still refuse the answer. */
  isUnchecked: boolean;
  /** Its answer is a signature. */
  isSigned: boolean;
}
/** A value that a form shows. A file can be downloaded by its hash. */
export interface ShownValue extends Named { file?: { sha256: string } | null }
export interface Markdown { tag: string; parts: (Markdown | string)[]; href?: string; number?: number }
export interface Comment { by: string; text: string; time: number; isEdited: boolean }
export interface Signature { user: string; actor: string; time: number; title: string; group: string; hint: string; fields: FieldSpec[]; comments: Comment[] }
export interface ValueChange { name: string; before: string | null; after: string | null }
/** A form as its user has seen it. An answer that is based on it may overwrite the saved answer with the digest `replaces`. */
export interface SeenForm { since: number; fields: FieldSpec[]; basis: Record<string, string>; replaces: string }
export interface TaskDetails extends Task {
  /** The saved answer, in the form in which the server needs it back. */
  basis: { digest: string; values: Record<string, string> };
  markdown: Markdown[]; fields: FieldSpec[]; about: ShownValue[];
  /** Who has started the run of a signed form, and whether a colleague may take it from the author of a refused answer. */
  startedBy: string; isReturned: boolean;
  /** Why the previous answer was refused. */
  reason: string;
  /** The parts of the reason that concern one field, by its path. */
  problems: Record<string, string>;
  signedAt: number | null; hasRecordedValues: boolean; signatures: Signature[];
  changedValues: ValueChange[]; forcedChanges: (ValueChange & { by: string; how: string; circumstance: string; isEarly: boolean; isUncovered: boolean; isDeployment: boolean; time: number })[];
  /** Why the user may not answer, and who has answered on behalf of `user`. Both are usually empty. */
  refusal: string; actor: string;
  comments: Comment[];
  history: { time: number; text: string }[];
}

export type ListName = "open" | "mine" | "free" | "done" | "handed";
/** One page of the requested list. `counts` ignores the search, `matches` does not. `isPartial`: some tasks cannot be read. */
export interface Inbox extends Partial<Record<ListName, Task[]>> {
  counts: { mine: number; free: number }; matches: number; next: string; groups: string[]; isPartial: boolean;
}
