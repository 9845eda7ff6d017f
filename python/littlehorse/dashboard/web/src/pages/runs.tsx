// The page "Runs": a list of all runs. A click on a value filters by it.

import { useEffect, useRef, useState } from "preact/hooks";
import { change, to } from "../address";
import { useEntering } from "../drafts";
import { STATUSES, statusWord, Trouble, Waiting } from "../parts";
import { RunRows } from "../rows";
import { SelectionActions } from "./repair";
import { apiAddress, useView } from "../server";
import { useListView } from "../steady";
import type { Row, Runs, Workflow } from "../shapes";
import { clock, count } from "../text";

const SPANS: [hours: string, text: string][] = [
  ["0.25", "in the last 15 minutes"], ["1", "in the last hour"], ["24", "in the last day"], ["168", "in the last week"], ["720", "in the last 30 days"],
];
// Actions on all runs of a status.
const ACTS: Record<string, string> = { ERROR: "Repair", HALTED: "Resume", RUNNING: "Stop", STARTING: "Cancel", COMPLETED: "Repeat", EXCEPTION: "Repeat" };
// Maximum number of automatic requests for further pages while no run has been found.
const SEARCHES_MAX = 15;
// Filters that are set by a click on a value or a cause, with their labels.
const CHOSEN: Record<string, string> = { version: "version", step: "failed at", cause: "cause", parent: "started by" };

export function RunsPage({ fields }: { fields: URLSearchParams }) {
  const parameters: Record<string, string> = Object.fromEntries(fields);
  const { span, ...filters } = parameters;
  const columns = (parameters.columns ?? "").split(",").filter(Boolean);
  // `since` changes only once per minute, so that the requests of several viewers share a cached response.
  const minute = Math.floor(Date.now() / 60_000) * 60_000;
  const since = span ? String(minute - Number(span) * 3_600_000) : undefined;
  const { data, error } = useListView<Runs>("runs", { ...filters, since }, 10);
  const isFiltered = Object.keys(parameters).some((name) => !["before", "columns"].includes(name));
  const act = ACTS[parameters.status ?? ""];
  const place = fields.toString();
  const [selected, select] = useState<{ place: string; rows: Row[] }>({ place, rows: [] });
  // Discards the selection after a change of filters, but keeps selected rows that newer ones have moved off the page.
  const chosen = selected.place === place ? selected.rows.map((row) => data?.rows.find(({ id }) => id === row.id) ?? row) : [];
  const isIn = (rows: Row[]) => ({ id }: Row) => rows.some((row) => row.id === id);
  const selection = {
    has: isIn(chosen),
    select: (rows: Row[], isOn: boolean) => select({ place, rows: [...chosen.filter((row) => !isIn(rows)(row)), ...(isOn ? rows : [])] }),
  };
  const isSearching = useFurtherSearch(data, new URLSearchParams({ ...parameters, before: "" }).toString());
  return (
    <>
      <header class={chosen.length ? "row selected" : "row"}>
        <h1>{data?.total == null ? "Runs" : count(data.total, "run")}</h1>
        <SelectionActions rows={chosen} clear={() => selection.select(chosen, false)} />
        {!chosen.length && act && data && data.rows.length > 1 && (parameters.workflow
          ? <a class="button" href={to("repair", { ...filters, since, before: undefined })}>{act} all that match</a>
          : <span class="soft">Choose a workflow to {act.toLowerCase()} many at once</span>)}
        {!chosen.length && data && data.rows.length > 0 && <a class="button" href={apiAddress("download/runs", { ...filters, since, before: undefined })} download>Save as CSV</a>}
      </header>
      <Filters parameters={parameters} />
      {!data ? <Waiting error={error} /> : <Trouble error={error} />}
      {data && data.rows.length > 0 && <RunRows rows={data.rows} label="Runs, newest first" selection={selection} columns={columns} />}
      {isSearching && <p class="soft late">Not among the newest runs. Searching older ones…</p>}
      {data && data.rows.length === 0 && !isSearching && (
        <p class="empty">
          {data.next ? "No match among the searched runs." : isFiltered ? "No run matches these filters." : "There are no runs yet."}
          {isFiltered && !data.next && <> <a href={to("runs")}>Show all</a></>}
        </p>
      )}
      <p class="pager">
        {fields.get("before") && <a class="button" href={to("runs", { ...parameters, before: undefined })}>Newest</a>}
        {data?.next && <a class="button" href={to("runs", { ...parameters, before: data.next })}>
          Older than {clock(data.until!)}
        </a>}
      </p>
    </>
  );
}

/** Requests further pages automatically, because the server examines only a limited number of runs per request. */
function useFurtherSearch(data: Runs | undefined, filters: string): boolean {
  const searches = useRef({ filters, number: 0 });
  if (searches.current.filters !== filters) searches.current = { filters, number: 0 };
  const isSearching = Boolean(data?.next) && !data!.rows.length && searches.current.number < SEARCHES_MAX;
  useEffect(() => {
    if (!isSearching) return;
    searches.current.number += 1;
    change({ before: data!.next! });
  }, [isSearching, data?.next]);
  return isSearching;
}

function Filters({ parameters }: { parameters: Record<string, string> }) {
  const { data } = useView<{ workflows: { name: string }[] }>("workflows", {}, 60);
  const set = (name: string) => (event: { currentTarget: HTMLSelectElement }) =>
    change({ [name]: event.currentTarget.value, before: undefined, ...(name === "workflow" && { columns: undefined }) }, true);
  const chosen = Object.entries(parameters).filter(([name]) => CHOSEN[name] || name.startsWith("var."));
  return (
    <div class="filters" role="group" aria-label="Filters">
      <label>Workflow <select value={parameters.workflow ?? ""} onChange={set("workflow")}>
        <option value="">any</option>
        {data?.workflows.map(({ name }) => <option key={name} value={name}>{name}</option>)}
        {parameters.workflow && !data?.workflows.some(({ name }) => name === parameters.workflow) && <option value={parameters.workflow}>{parameters.workflow}</option>}
      </select></label>
      <label>Status <select value={parameters.status ?? ""} onChange={set("status")}>
        <option value="">any</option>
        {STATUSES.map((status) => <option key={status} value={status}>{statusWord(status)}</option>)}
      </select></label>
      <label>Started <select class="span" value={parameters.span ?? ""} onChange={set("span")}>
        <option value="">any time</option>
        {SPANS.map(([hours, text]) => <option key={hours} value={hours}>{text}</option>)}
      </select></label>
      {parameters.workflow && <ByValue workflow={parameters.workflow} />}
      {parameters.workflow && <Columns workflow={parameters.workflow} chosen={(parameters.columns ?? "").split(",").filter(Boolean)} />}
      {chosen.map(([name, value]) => (
        <button key={name} type="button" class="chip" aria-label={`No longer filter by ${name.replace(/^var\./, "")}`}
          onClick={() => change({ [name]: undefined, before: undefined }, true)}>
          <span class="soft">{CHOSEN[name] ?? name.replace(/^var\./, "")}</span> <bdi class="short">{value}</bdi> <span aria-hidden="true">×</span>
        </button>
      ))}
    </div>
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
      if (value) change({ [`var.${variable}`]: value, before: undefined }, true);
      set("");
    }}>
      <select aria-label="Value to filter by" value={variable} onChange={(event) => choose(event.currentTarget.value)}>
        {variables.map((declared) => <option key={declared.name} value={declared.name}>{declared.name}</option>)}
      </select>
      <input aria-label={`${variable} is`} placeholder="is…" value={value} onInput={(event) => set(event.currentTarget.value)} />
    </form>
  );
}
