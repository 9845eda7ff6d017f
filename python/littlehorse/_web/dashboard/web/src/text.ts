// Formats times, durations and counts, and makes invisible characters visible.

import { options } from "preact";
import { stored } from "./stored";

// Control characters, characters without width, and those that change the text direction.
const INVISIBLE = /[\u{0}-\u{8}\u{b}-\u{1f}\u{7f}-\u{9f}\u{ad}\u{61c}\u{200b}-\u{200f}\u{2028}-\u{202e}\u{2060}-\u{206f}\u{feff}\u{e0001}-\u{e007f}]/gu;
// Joiners between letters of scripts that need them (Persian, Hindi) and within an emoji, and the region of a flag.
const JOINERS = /(?<=[\p{Lo}\p{M}])[\u{200c}\u{200d}](?=[\p{Lo}\p{M}])|(?<=[\p{Extended_Pictographic}\p{Emoji_Modifier}\u{fe0f}])\u{200d}(?=\p{Extended_Pictographic})|(?<=\u{1f3f4}[\u{e0020}-\u{e007e}]*)[\u{e0020}-\u{e007f}]/gu;

/** Replaces characters that hide or reverse text by their code, e.g. ⟨U+202E⟩. Ordinary text stays as it is. */
export function visible(text: string): string {
  const lines = text.includes("\r") ? text.replace(/\r\n?/g, "\n") : text;
  if (lines.search(INVISIBLE) < 0) return lines;
  const kept = new Set([...lines.matchAll(JOINERS)].map(({ index }) => index));
  return lines.replace(INVISIBLE, (found, index: number) =>
    kept.has(index) ? found : `⟨U+${found.codePointAt(0)!.toString(16).toUpperCase().padStart(4, "0")}⟩`);
}

/** Applies `visible` to all text that Preact renders, so that no component can omit it. */
export function showEverything(): void {
  const next = options.vnode;
  options.vnode = (node) => {
    const { type, props } = node as unknown as { type: unknown; props: unknown };
    if (type === null && typeof props === "string") (node as { props: unknown }).props = visible(props);
    else if (typeof type === "string") {
      const attributes = props as Record<string, unknown>;
      for (const name of ["title", "aria-label"]) {
        const text = attributes[name];
        if (typeof text === "string") attributes[name] = visible(text);
      }
    }
    next?.(node);
  };
}

const UNITS: [string, number][] = [["d", 86_400_000], ["h", 3_600_000], ["min", 60_000], ["s", 1000]];

/** Formats a duration in its two largest units, or only in the largest. */
export function duration(ms: number, isRough = false): string {
  if (ms < 1000) return `${Math.max(0, Math.round(ms))} ms`;
  if (ms < 60_000) return `${(ms / 1000).toFixed(ms < 10_000 && !isRough ? 1 : 0)} s`;
  const first = UNITS.findIndex(([, size]) => ms >= size);
  const [large, small] = [UNITS[first]!, UNITS[first + 1]];
  const rest = small ? Math.floor((ms % large[1]) / small[1]) : 0;
  return `${Math.floor(ms / large[1])} ${large[0]}${small && rest && !isRough ? ` ${rest} ${small[0]}` : ""}`;
}

/** Formats a duration in one unit, with a decimal if that matters: 4.9 min. */
export function shortDuration(ms: number): string {
  const [unit, size] = UNITS.find(([, size]) => ms >= size) ?? ["ms", 1];
  return `${Number((Math.max(0, ms) / size).toFixed(ms < 10 * size ? 1 : 0))} ${unit}`;
}

export const zone = stored("zone", "local");

/** Returns the name of the selected time zone. */
export function zoneName(): string {
  return zone.get() === "utc" ? "UTC" : Intl.DateTimeFormat().resolvedOptions().timeZone;
}

/** Returns the decimal mark of the browser's language: a comma, or else a point. */
export function decimalMark(): string {
  return (0.5).toLocaleString(navigator.language).includes(",") ? "," : ".";
}

function dateParts(): Intl.DateTimeFormatPart[] {
  return new Intl.DateTimeFormat(navigator.language, { day: "2-digit", month: "2-digit", year: "numeric", calendar: "gregory" }).formatToParts();
}

/** Returns with what the browser's language begins a date: "day", "month" or "year". */
export function firstInDate(): string {
  return dateParts().find(({ type }) => type !== "literal")!.type;
}

/** Returns the form of a date in the browser's language, e.g. DD.MM.YYYY. */
export function dateForm(): string {
  const parts = dateParts();
  const separator = parts.find(({ type }) => type === "literal")?.value.match(/[./-]/)?.[0] ?? "-";
  const letters: Record<string, string> = { day: "DD", month: "MM", year: "YYYY" };
  return parts.flatMap(({ type }) => letters[type] ?? []).join(separator);
}

/** Returns the date of a moment, e.g. 2026-12-24. */
export function dayOf(ms: number): string {
  return new Date(ms).toLocaleDateString("sv", { timeZone: zone.get() === "utc" ? "UTC" : undefined });
}

/** Formats a moment of protobuf's JSON form for an input field, in the selected time zone. */
export function inputTime(iso: string): string {
  const ms = Date.parse(iso);
  if (Number.isNaN(ms) || !/(Z|[+-]\d\d:\d\d)$/.test(iso)) return iso;
  const time = new Date(ms).toLocaleTimeString("sv", { timeZone: zone.get() === "utc" ? "UTC" : undefined });
  const fraction = /\.\d+/.exec(iso)?.[0] ?? "";
  return `${dayOf(ms)} ${time.endsWith(":00") && !fraction ? time.slice(0, -3) : time + fraction}`;
}

/** Formats a moment: the time if it is today, else also the date. `isFull` includes milliseconds and zone. */
export function clock(ms: number, isFull = false): string {
  const timeZone = zone.get() === "utc" ? "UTC" : undefined;
  const time = new Date(ms).toLocaleTimeString("sv", { timeZone });
  if (isFull) return `${dayOf(ms)} ${time}.${String(ms % 1000).padStart(3, "0")} ${zoneName()}`;
  return dayOf(ms) === dayOf(Date.now()) ? time : `${dayOf(ms)} ${time.slice(0, 5)}`;
}

/** Formats the time of a moment without its date: 23:10. */
export function minuteOf(ms: number): string {
  return new Date(ms).toLocaleTimeString("sv", { timeZone: zone.get() === "utc" ? "UTC" : undefined, hour: "2-digit", minute: "2-digit" });
}

/** Returns the variables of a workflow, except those in which an agent keeps its own state. */
export function withoutAgentState<T extends { name: string }>(variables: T[]): T[] {
  const isAgent = ["_history", "_deps"].every((name) => variables.some((one) => one.name === name));
  return isAgent ? variables.filter(({ name }) => !name.startsWith("_")) : variables;
}

/** Formats a share. Only none and all become 0 % and 100 %. */
export function percent(share: number): string {
  return `${share > 0 && share < 1 ? Math.min(99, Math.max(1, Math.round(100 * share))) : 100 * share}\u00a0%`;
}

/** Formats a number with its noun: `1 run`, `2 runs`. */
export function count(number: number, word: string, several = `${word}s`): string {
  return `${number.toLocaleString("en")} ${number === 1 ? word : several}`;
}
