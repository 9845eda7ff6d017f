// The filters above the list of runs. Each is a field of the address, and changing one keeps the others.

import { useEffect, useRef, useState } from "preact/hooks";
import { change, type Fields, to } from "../address";
import { useEntering } from "../drafts";
import { STATUSES, statusWord } from "../parts";
import { useView } from "../server";
import type { Workflow } from "../shapes";
import { dayOf, minuteOf, zone } from "../text";
import { ApplicationFilter } from "./applications";

type Parameters = Record<string, string>;

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const SPANS: [hours: string, text: string][] = [
  ["0.25", "last 15 minutes"], ["1", "last hour"], ["24", "last 24 hours"], ["168", "last 7 days"], ["720", "last 30 days"],
];
const CUSTOM = "custom";
// Filters that are set by a click on a value or a cause, with their labels.
const CHOSEN: Record<string, string> = { version: "version", step: "failed at", cause: "cause", parent: "started by", title: "title" };
const FAILED = ["ERROR", "EXCEPTION"];

function filter(fields: Fields): void {
  change({ ...fields, before: undefined }, true);
}

/** Returns the earliest start of a list. It changes only once per minute, so that several viewers share a cached response. */
export function earliestStart({ span, since }: Parameters): string | undefined {
  return Number(span) > 0 ? String(Math.floor(Date.now() / MINUTE_MS) * MINUTE_MS - Number(span) * HOUR_MS) : since;
}

export function Filters({ parameters, isFiltered }: { parameters: Parameters; isFiltered: boolean }) {
  const { data } = useView<{ workflows: { name: string; application: string }[] }>("workflows", {}, 60);
  const { application = "", workflow = "", status = "", error = "" } = parameters;
  const chosen = Object.entries(parameters).filter(([name]) => CHOSEN[name] || name.startsWith("var."));
  // Another workflow has other versions and variables, and only failed runs have an error.
  const ofWorkflow = Object.keys(parameters).filter((name) => ["version", "columns"].includes(name) || name.startsWith("var."));
  const setWorkflow = (name: string, owner = application) => filter({ application: owner, workflow: name, ...Object.fromEntries(ofWorkflow.map((field) => [field, undefined])) });
  const setStatus = (name: string) => filter({ status: name, error: FAILED.includes(name) ? error : undefined });
  return (
    <div class="filters" role="group" aria-label="Filters">
      <ApplicationFilter of={data?.workflows ?? []} chosen={application} choose={(name) => setWorkflow("", name)} />
      <label>Workflow <select value={workflow} onChange={(event) => setWorkflow(event.currentTarget.value)}>
        <option value="">any</option>
        {data?.workflows.filter((one) => !application || one.application === application).map(({ name }) => <option key={name} value={name}>{name}</option>)}
        {workflow && !data?.workflows.some(({ name }) => name === workflow) && <option value={workflow}>{workflow}</option>}
      </select></label>
      <label>Status <select value={status || (error && "ERROR")} onChange={(event) => setStatus(event.currentTarget.value)}>
        <option value="">any</option>
        {STATUSES.map((one) => <option key={one} value={one}>{statusWord(one)}{one === "EXCEPTION" && " or cancelled"}</option>)}
      </select></label>
      <ByError text={error} search={(text) => filter({ error: text, status: !text || FAILED.includes(status) ? status : "ERROR" })} />
      <TimeRange parameters={parameters} />
      {workflow && <ByValue workflow={workflow} />}
      {workflow && <Columns workflow={workflow} chosen={(parameters.columns ?? "").split(",").filter(Boolean)} />}
      {chosen.map(([name, value]) => (
        <button key={name} type="button" class="chip" title="Remove this filter" onClick={() => filter({ [name]: undefined })}>
          <span class="unseen">No longer filter by </span><span class="soft">{CHOSEN[name] ?? name.replace(/^var\./, "")}</span> <bdi class="short">{value}</bdi> <span aria-hidden="true">×</span>
        </button>
      ))}
      {isFiltered && <a class="soft" href={to("runs")}>Clear filters</a>}
    </div>
  );
}

/** The time in which the runs started: one that moves with the clock, or two fixed minutes, both included. */
function TimeRange({ parameters }: { parameters: Parameters }) {
  const { span, since, until } = parameters;
  const choice = Number(span) > 0 ? span : span || since || until ? CUSTOM : "";
  const choose = (chosen: string) => filter({ span: chosen, since: chosen === CUSTOM ? earliestStart(parameters) : undefined, until: undefined });
  return (
    <>
      <label>Started <select value={choice} onChange={(event) => choose(event.currentTarget.value)}>
        <option value="">any time</option>
        {SPANS.map(([hours, text]) => <option key={hours} value={hours}>{text}</option>)}
        <option value={CUSTOM}>custom range</option>
      </select></label>
      {choice === CUSTOM && <Minute label="From" at={since} set={(at) => change({ span: CUSTOM, since: at?.toString(), before: undefined })} />}
      {choice === CUSTOM && <Minute label="Until" at={until} set={(at) => change({ span: CUSTOM, until: at ? String(at + MINUTE_MS - 1) : undefined, before: undefined })} />}
    </>
  );
}

/** An input for a minute in the time zone of the page. */
function Minute({ label, at, set }: { label: string; at: string | undefined; set: (at: number | undefined) => void }) {
  const suffix = zone.use() === "utc" ? "Z" : "";
  const input = useRef<HTMLInputElement>(null);
  const text = Number(at) > 0 ? `${dayOf(Number(at))}T${minuteOf(Number(at))}` : "";
  // While the user types, the field has incomplete dates, which must not be replaced.
  useEffect(() => {
    if (input.current && input.current !== document.activeElement) input.current.value = text;
  }, [text]);
  const enter = (value: string) => {
    const ms = Date.parse(value + suffix);
    set(value && ms > 0 ? ms : undefined);
  };
  return <label class="minute">{label} <input ref={input} type="datetime-local" max="9999-12-31T23:59" onChange={(event) => enter(event.currentTarget.value)} /></label>;
}

function ByError({ text, search }: { text: string; search: (text: string) => void }) {
  const [typed, type] = useState(text);
  useEffect(() => type(text), [text]);
  useEntering("error", typed.trim() !== text);
  const enter = (value: string) => {
    type(value);
    if (!value && text) search("");
  };
  return (
    <form onSubmit={(event) => { event.preventDefault(); search(typed.trim()); }}>
      <label>Error <input type="search" placeholder="contains…" size={12} value={typed} autocomplete="off" onInput={(event) => enter(event.currentTarget.value)} /></label>
    </form>
  );
}

/** Selects variables of the workflow that have a column of their own. Searchable ones come first. */
function Columns({ workflow, chosen }: { workflow: string; chosen: string[] }) {
  const { data } = useView<{ workflow: Workflow }>("workflow", { name: workflow }, 60);
  const menu = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    const close = (event: Event) => {
      const isDismissed = event instanceof KeyboardEvent ? event.key === "Escape" : !menu.current?.contains(event.target as Node);
      if (menu.current && isDismissed) menu.current.open = false;
    };
    for (const type of ["pointerdown", "keydown"]) document.addEventListener(type, close);
    return () => { for (const type of ["pointerdown", "keydown"]) document.removeEventListener(type, close); };
  }, []);
  const variables = (data?.workflow.threads[0]?.variables ?? []).filter(({ isMasked }) => !isMasked);
  if (!variables.length) return null;
  const names = [...variables].sort((one, other) => Number(other.isSearchable) - Number(one.isSearchable)).map(({ name }) => name);
  const choose = (name: string, isOn: boolean) => change({ columns: names.filter((one) => (one === name ? isOn : chosen.includes(one))).join(",") });
  return (
    <details class="menu-of" ref={menu}>
      <summary class="button">Columns</summary>
      <div>{names.map((name) => (
        <label key={name}><input type="checkbox" checked={chosen.includes(name)} onChange={(event) => choose(name, event.currentTarget.checked)} /> <bdi>{name}</bdi></label>
      ))}</div>
    </details>
  );
}

/** A filter by a variable of the selected workflow. */
function ByValue({ workflow }: { workflow: string }) {
  const { data } = useView<{ workflow: Workflow }>("workflow", { name: workflow }, 60);
  const [name, choose] = useState("");
  const [value, set] = useState("");
  useEntering("filter", value !== "");
  const variables = data?.workflow.threads[0]?.variables.filter(({ type }) => ["STR", "INT", "DOUBLE", "BOOL"].includes(type)) ?? [];
  if (!variables.length) return null;
  const variable = name || variables.find(({ isSearchable }) => isSearchable)?.name || variables[0]!.name;
  return (
    <form class="by-value" onSubmit={(event) => {
      event.preventDefault();
      if (value) filter({ [`var.${variable}`]: value });
      set("");
    }}>
      <select aria-label="Value to filter by" value={variable} onChange={(event) => choose(event.currentTarget.value)}>
        {variables.map((declared) => <option key={declared.name} value={declared.name}>{declared.name}</option>)}
      </select>
      <input aria-label={`${variable} is`} placeholder="is…" value={value} onInput={(event) => set(event.currentTarget.value)} />
    </form>
  );
}
