// Folds the child runs of a list into the line of their ancestor.

import { useState } from "preact/hooks";
import type { Row } from "./shapes";

// So few children of a run that is not in the list keep their own lines.
const UNFOLDED_MAX = 3;

/** `isComplete`: no further child run that matches the filters can be on another page. */
export interface Fold { rows: Row[]; isComplete: boolean; isOpen: boolean; toggle(): void }
/** A line of a table. Without `row`, it stands for the children of the run `id`, which is not in the list. */
export interface Line { id: string; row?: Row | undefined; depth?: number; fold?: Fold }

/** Returns the id of the parent run; an empty text if there is none. */
export function parentOf(id: string): string {
  return id.slice(0, Math.max(0, id.lastIndexOf("_")));
}

export function flatLines(rows: Row[]): Line[] {
  return rows.map((row) => ({ id: row.id, row }));
}

/**
 * Returns the visible lines. Children start after their parent, so a list that `isNewest` has all children of its runs.
 * In a list that `isSearch`, children without their parent are what the user is looking for, and stay visible.
 * So do children whose parent the user may not read, which is the case if `hasAllParents` and the parent is missing.
 */
export function useFoldedLines(rows: Row[], parents: Row[], { isNewest, isSearch, hasAllParents }: { isNewest: boolean; isSearch: boolean; hasAllParents?: boolean }): Line[] {
  const [open, set] = useState<string[]>([]);
  const listed = new Map([...parents, ...rows].map((row) => [row.id, row]));
  const families = new Map<string, Row[]>();
  for (const row of rows) {
    const head = isSearch ? pathOf(row.id).find((id) => listed.has(id))! : pathOf(row.id)[0]!;
    const family = families.get(head) ?? [];
    // A family has the place of its last row, which is its head, so that the lines stay in the order of their start.
    families.delete(head);
    families.set(head, row.id === head ? family : [...family, row]);
  }
  return [...families].flatMap(([id, children]): Line[] => {
    const row = listed.get(id);
    if (!children.length) return [{ id, row }];
    if (!row && (hasAllParents || children.length <= UNFOLDED_MAX)) return flatLines(children);
    const isOpen = open.includes(id);
    const toggle = () => set(isOpen ? open.filter((one) => one !== id) : [...open, id]);
    const fold = { rows: children, isComplete: isNewest && rows.includes(row!), isOpen, toggle };
    return [{ id, row, fold }, ...(isOpen ? linesBelow(id, children, 1) : [])];
  });
}

/** Returns the ids of the runs above a run, the outermost first, and then its own. */
function pathOf(id: string): string[] {
  return id.split("_").map((_, index, parts) => parts.slice(0, index + 1).join("_"));
}

/** Returns the lines of the runs below one, each directly after the nearest of its ancestors that is among them. */
function linesBelow(id: string, rows: Row[], depth: number): Line[] {
  const below = rows.filter((row) => row.id.startsWith(`${id}_`));
  const nearest = below.filter((row) => !below.some((other) => row.id.startsWith(`${other.id}_`)));
  return nearest.flatMap((row) => [{ id: row.id, row, depth }, ...linesBelow(row.id, below, depth + 1)]);
}
