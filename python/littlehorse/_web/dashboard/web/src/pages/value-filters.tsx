// The filters by the values of runs. Their fields are named as in the HTTP API: `var.total`, `var.total:ge`.

import { useState } from "preact/hooks";
import type { Fields } from "../address";
import { useEntering } from "../drafts";
import type { FilterableValue } from "../shapes";
import { dayOf, minuteOf, zone } from "../text";

// By the suffix of a field. Several values are one line of CSV under `in`.
const COMPARISONS: Record<string, string> = { "": "is", in: "is one of", ge: "at least", le: "at most", gt: "above", lt: "below", is: "is empty" };
const OF_TIMES: Record<string, string> = { ge: "from", le: "until", gt: "after", lt: "before" };
const BOUNDS = ["ge", "le", "gt", "lt"];
const ORDERED = ["number", "decimal", "date-time", "date", "time-of-day", "day-duration", ""];
const INPUT_TYPES: Record<string, string> = { "date-time": "datetime-local", date: "date" };
// Fields of the address that are no variables, with their titles. Each takes one text.
const OTHERS: Record<string, string> = { title: "title", parent: "parent run" };

/** Returns the name and the comparison of a field such as `var.total:ge`. */
function parts(field: string): [name: string, comparison: string] {
  const [, name = "", comparison = ""] = /^var\.(.*?)(?::(in|is|ge|le|gt|lt))?$/s.exec(field) ?? [];
  return [name, comparison];
}

/** Returns the words of the chip of such a field. */
export function chipWords(field: string, value: string): [label: string, text: string] {
  const [name, comparison] = parts(field);
  return comparison === "is" ? [name, COMPARISONS.is!] : [comparison ? `${name} ${COMPARISONS[comparison]}` : name, value];
}

function csvCell(text: string): string {
  return /[",]|^\s|\s$/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

/** Returns the fields that add a condition. A further value of the same variable is an alternative. */
function added(parameters: Record<string, string>, name: string, comparison: string, text: string): Fields {
  const [one, several, empty] = [`var.${name}`, `var.${name}:in`, `var.${name}:is`];
  if (comparison === "is") return { [one]: undefined, [several]: undefined, [empty]: "null" };
  if (comparison) return { [`${one}:${comparison}`]: text, [empty]: undefined };
  const earlier = parameters[several] ?? (parameters[one] && parameters[one] !== text ? csvCell(parameters[one]) : "");
  return earlier ? { [one]: undefined, [several]: `${earlier}, ${csvCell(text)}` } : { [one]: text, [empty]: undefined };
}

/** Adds the page's offset to a time from an input, because a stored time without a zone is compared in that of the filter. */
function withOffset(text: string): string {
  const ms = Date.parse(text + (zone.get() === "utc" ? "Z" : ""));
  const minutes = Math.round((Date.parse(`${dayOf(ms)}T${minuteOf(ms)}Z`) - ms) / 60_000);
  const twoDigits = (number: number) => String(Math.floor(number)).padStart(2, "0");
  return `${text}:00${minutes < 0 ? "-" : "+"}${twoDigits(Math.abs(minutes) / 60)}:${twoDigits(Math.abs(minutes) % 60)}`;
}

/** The form that adds a filter by one of the `values` of the chosen workflow, by the title or by the parent. */
export function ByValue({ values, parameters, filter }: { values: FilterableValue[]; parameters: Record<string, string>; filter: (fields: Fields) => void }) {
  const [chosen, choose] = useState("");
  const [wanted, compare] = useState("");
  const [text, type] = useState("");
  useEntering("filter", text !== "");
  const subjects = [...values.map(({ name }) => `var.${name}`), ...Object.keys(OTHERS)];
  const subject = subjects.includes(chosen) ? chosen : subjects[0]!;
  const value = values.find(({ name }) => `var.${name}` === subject);
  const name = value?.name ?? OTHERS[subject]!;
  const comparisons = value ? ["", ...(ORDERED.includes(value.kind) ? BOUNDS : []), "is"] : [""];
  const comparison = comparisons.includes(wanted) ? wanted : "";
  const wordOf = (one: string) => (value?.kind.startsWith("date") && OF_TIMES[one]) || COMPARISONS[one]!;
  const choices = value?.kind === "boolean" ? ["true", "false"] : value?.choices;
  const label = `${name} ${wordOf(comparison)}`;
  const add = (event: Event) => {
    event.preventDefault();
    if (!text && comparison !== "is") return;
    filter(value ? added(parameters, name, comparison, text && value.kind === "date-time" ? withOffset(text) : text) : { [subject]: text });
    type("");
  };
  return (
    <form class="by-value" onSubmit={add}>
      <select aria-label="Value to filter by" value={subject} onChange={(event) => { choose(event.currentTarget.value); type(""); }}>
        {subjects.map((one) => <option key={one} value={one}>{OTHERS[one] ?? parts(one)[0]}</option>)}
      </select>
      {comparisons.length > 1 && (
        <select aria-label="Comparison" value={comparison} onChange={(event) => compare(event.currentTarget.value)}>
          {comparisons.map((one) => <option key={one} value={one}>{wordOf(one)}</option>)}
        </select>
      )}
      {comparison === "is" ? null : choices ? (
        <select aria-label={label} value={text} onChange={(event) => type(event.currentTarget.value)}>
          <option value="" label=" " />
          {choices.map((one) => <option key={one} value={one}>{one}</option>)}
        </select>
      ) : <input aria-label={label} type={(INPUT_TYPES[value?.kind ?? ""] ?? "text") as "text"} placeholder={value ? undefined : "is…"} value={text} onInput={(event) => type(event.currentTarget.value)} />}
      <button type="submit">Filter</button>
    </form>
  );
}
