// Keeps the rows of lists in place while the pointer is on one of them, so that a click hits the row that was aimed at.

import { useEffect, useRef, useState } from "preact/hooks";
import { hasJustWritten, type QueryFields, useView, type View } from "./server";

type Item = Record<string, unknown>;

const held = new EventTarget();
let heldRows = 0;
let isTouching = false;
addEventListener("pointerover", ({ pointerType }) => (isTouching = pointerType === "touch"), { capture: true });

/** Returns the number of newer rows that appear as soon as the pointer leaves the list. */
export function useHeldRows(): number {
  const [rows, set] = useState(heldRows);
  useEffect(() => {
    const listener = () => set(heldRows);
    held.addEventListener("change", listener);
    return () => held.removeEventListener("change", listener);
  }, []);
  return rows;
}

function setHeldRows(rows: number): void {
  if (rows === heldRows) return;
  heldRows = rows;
  held.dispatchEvent(new Event("change"));
}

function isPointing(): boolean {
  // On a touch screen, the last place that was touched stays hovered.
  return !isTouching && !hasJustWritten() && document.querySelector("main :is(tbody tr, li):hover") !== null;
}

function idOf(item: Item): string {
  return ["id", "run", "task", "name", "event", "key", "workflow", "step", "cause"].map((field) => String(item[field] ?? "")).join("\n");
}

function isList(value: unknown): value is Item[] {
  return Array.isArray(value) && value.every((item) => typeof item === "object" && item !== null);
}

/** Returns the new data with the rows, and their order, of the old data. */
function keepRows(old: Item, data: Item): { data: Item; rows: number } {
  let rows = 0;
  const merged = Object.entries(data).map(([name, value]) => {
    const before = old[name];
    if (!isList(value) || !isList(before)) return [name, value];
    const present = new Map(value.map((item) => [idOf(item), item]));
    const shown = new Set(before.map(idOf));
    rows += value.filter((item) => !shown.has(idOf(item))).length;
    return [name, before.map((item) => present.get(idOf(item)) ?? item)];
  });
  return { data: Object.fromEntries(merged), rows };
}

/** Returns a view whose lists do not move while the pointer is on a row. The content of the rows is always up to date, and so is `newest`. */
export function useListView<T extends object>(name: string, fields: QueryFields, seconds: number): View<T> & { newest?: T | undefined } {
  const view = useView<T>(name, fields, seconds);
  const place = JSON.stringify([name, fields]);
  const shown = useRef<{ place: string; source: T | undefined; data: T | undefined; rows: number }>({ place, source: undefined, data: undefined, rows: 0 });
  const [, draw] = useState(0);
  const { current } = shown;
  if (current.place !== place || !current.data || !view.data || !isPointing()) {
    shown.current = { place, source: view.data, data: view.data, rows: 0 };
  } else if (current.source !== view.data) {
    const { data, rows } = keepRows(current.data as Item, view.data as Item);
    shown.current = { place, source: view.data, data: data as T, rows };
  }
  const { data, rows } = shown.current;
  useEffect(() => {
    setHeldRows(rows);
    if (data === view.data) return undefined;
    const release = () => {
      if (!isPointing()) draw((times) => times + 1);
    };
    document.addEventListener("pointerover", release);
    document.documentElement.addEventListener("pointerleave", release);
    return () => {
      document.removeEventListener("pointerover", release);
      document.documentElement.removeEventListener("pointerleave", release);
      setHeldRows(0);
    };
  }, [data, view.data, rows]);
  return data ? { ...view, data, newest: view.data } : view;
}
