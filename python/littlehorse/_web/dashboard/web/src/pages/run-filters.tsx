// The filters above the list of runs. Each is a field of the address, and changing one keeps the others.

import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { change, type Fields, to } from "../address";
import { useEntering } from "../drafts";
import { STATUSES, statusWord } from "../parts";
import { useView } from "../server";
import type { FilterableValue } from "../shapes";
import { dayOf, minuteOf, zone } from "../text";
import { ApplicationFilter } from "./applications";
import { ByValue, chipWords } from "./value-filters";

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

/** `columns` are the values that the list shows. */
export function Filters({ parameters, isFiltered, columns }: { parameters: Parameters; isFiltered: boolean; columns: string[] }) {
  const { data } = useView<{ workflows: { name: string; application: string }[] }>("workflows", {}, 60);
  const { application = "", workflow = "", status = "", error = "" } = parameters;
  const chosen = Object.entries(parameters).filter(([name]) => CHOSEN[name] || name.startsWith("var."));
  // Another workflow has other versions and variables, and only failed runs have an error.
  const ofWorkflow = Object.keys(parameters).filter((name) => ["version", "columns", "hidden", "exact"].includes(name) || name.startsWith("var."));
  const setWorkflow = (name: string, owner = application) => filter({ application: owner, workflow: name, ...Object.fromEntries(ofWorkflow.map((field) => [field, undefined])) });
  const { data: one } = useView<{ values: FilterableValue[]; versions: string[] }>(workflow && "workflow", { name: workflow }, 60);
  const values = one?.values ?? [];
  const statuses = listOf(status || (error && "ERROR"));
  const areFailed = (names: string[]) => names.length > 0 && names.every((name) => FAILED.includes(name));
  const setStatus = (name: string, isOn: boolean) => {
    const next = toggled(statuses.join(","), name, isOn);
    filter({ status: next, error: areFailed(listOf(next)) ? error : undefined });
  };
  return (
    <div class="filters" role="group" aria-label="Filters">
      <ApplicationFilter of={data?.workflows ?? []} chosen={application} choose={(name) => setWorkflow("", name)} />
      <label>Workflow <select value={workflow} onChange={(event) => setWorkflow(event.currentTarget.value)}>
        <option value="">any</option>
        {data?.workflows.filter((one) => !application || one.application === application).map(({ name }) => <option key={name} value={name}>{name}</option>)}
        {workflow && !data?.workflows.some(({ name }) => name === workflow) && <option value={workflow}>{workflow}</option>}
      </select></label>
      {one && one.versions.length > 1 && (
        <label>Version <select value={parameters.version ?? ""} onChange={(event) => filter({ version: event.currentTarget.value })}>
          <option value="">any</option>
          {one.versions.map((version) => <option key={version} value={version}>{version}</option>)}
        </select></label>
      )}
      <Menu name="statuses" title={<><span class="soft">Status</span>&nbsp;<span class="short">{statuses.map(statusWord).join(", ") || "any"}</span></>} chosen={statuses} choose={setStatus}
        choices={STATUSES.map((name) => [name, statusWord(name) + (name === "EXCEPTION" ? " or cancelled" : "")])} />
      <TimeRange parameters={parameters} />
      <ByError text={error} search={(text) => filter({ error: text, status: !text || areFailed(statuses) ? status : "ERROR" })} />
      <ByValue values={values.filter(({ kind }) => kind !== "object")} parameters={parameters} filter={filter} />
      {values.length > 0 && (
        <Menu name="columns" title="Columns" choices={values.map(({ name }) => [name, name])} chosen={[...columns, ...listOf(parameters.columns)].filter((name) => !listOf(parameters.hidden).includes(name))}
          choose={(name, isOn) => change({ columns: toggled(parameters.columns, name, isOn), hidden: toggled(parameters.hidden, name, !isOn) })} />
      )}
      {chosen.map(([name, value]) => {
        const [label, text] = CHOSEN[name] ? [CHOSEN[name], value] : chipWords(name, value);
        return (
          <button key={name} type="button" class="chip" title="Remove this filter" onClick={() => filter({ [name]: undefined })}>
            <span class="unseen">No longer filter by </span><span class="soft">{label}</span> <bdi class="short">{text}</bdi> <span aria-hidden="true">×</span>
          </button>
        );
      })}
      {chosen.some(([name]) => name.startsWith("var.")) && (
        <label class="exact"><input type="checkbox" checked={Boolean(parameters.exact)} onChange={(event) => filter({ exact: event.currentTarget.checked ? "1" : undefined })} /> Match case</label>
      )}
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

/** A button that opens a list of checkboxes. */
function Menu({ title, name, choices, chosen, choose }: {
  title: ComponentChildren; name: string; choices: [value: string, text: string][]; chosen: string[]; choose: (value: string, isOn: boolean) => void;
}) {
  const menu = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    const close = (event: Event) => {
      const isDismissed = event instanceof KeyboardEvent ? event.key === "Escape" : !menu.current?.contains(event.target as Node);
      if (menu.current && isDismissed) menu.current.open = false;
    };
    for (const type of ["pointerdown", "keydown"]) document.addEventListener(type, close);
    return () => { for (const type of ["pointerdown", "keydown"]) document.removeEventListener(type, close); };
  }, []);
  return (
    <details class={`menu-of of-${name}`} ref={menu}>
      <summary class="button">{title}</summary>
      <div role="group" aria-label={name}>{choices.map(([value, text]) => (
        <label key={value}><input type="checkbox" checked={chosen.includes(value)} onChange={(event) => choose(value, event.currentTarget.checked)} /> <bdi>{text}</bdi></label>
      ))}</div>
    </details>
  );
}

function listOf(text: string | undefined): string[] {
  return (text ?? "").split(",").filter(Boolean);
}

/** Returns a list with commas that has or lacks a name. */
function toggled(text: string | undefined, name: string, isOn: boolean): string {
  return [...listOf(text).filter((one) => one !== name), ...(isOn ? [name] : [])].join(",");
}
