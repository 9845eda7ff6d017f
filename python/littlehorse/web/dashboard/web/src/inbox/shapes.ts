// Types of the views of the inbox. Times are milliseconds since 1970.

import type { FieldSpec } from "../fields";
import type { Named } from "../shapes";

/** `user` is empty if the server does not authenticate callers. A clerk has no rights other than for user tasks. */
export interface Profile {
  user: string; name: string; isClerk: boolean; mayReadAll: boolean; mayActForOthers: boolean; mayReadRuns: boolean;
  tokenGroups: string[]; hasOmittedGroups: boolean;
}

export interface TaskId { run: string; task: string }
export interface Task extends TaskId {
  title: string; description: string; status: string; user: string; group: string;
  since: number; deadline: { at: number; what: string } | null; hint: string; about: Named[];
}
export interface TaskDetails extends Task {
  notes: string; fields: FieldSpec[];
  /** Why the user may not answer, and who has answered on behalf of `user`. Both are usually empty. */
  refusal: string; actor: string;
  comments: { by: string; text: string; time: number; isEdited: boolean }[];
  history: { time: number; text: string }[];
}

export type ListName = "open" | "mine" | "free" | "done";
/** One page of the requested list. `counts` ignores the search, `matches` does not. `isPartial`: some tasks cannot be read. */
export interface Inbox extends Partial<Record<ListName, Task[]>> {
  counts: { mine: number; free: number }; matches: number; next: string; groups: string[]; isPartial: boolean;
}
