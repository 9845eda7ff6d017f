// The page "Runs": a list of all runs. A click on a value adds it to the filters.

import { useEffect, useRef, useState } from "preact/hooks";
import { change, to } from "../address";
import { useFoldedLines } from "../folding";
import { Icon } from "../icons";
import { Trouble, Waiting } from "../parts";
import { IfPermitted } from "../permitted";
import { RunRows } from "../rows";
import { SelectionActions } from "./repair";
import { earliestStart, Filters } from "./run-filters";
import { apiAddress } from "../server";
import { useListView } from "../steady";
import type { Row, Runs } from "../shapes";
import { clock, count } from "../text";

// Actions on all runs of a status.
const ACTS: Record<string, string> = { ERROR: "Repair", HALTED: "Resume", RUNNING: "Stop", STARTING: "Cancel", COMPLETED: "Rerun", EXCEPTION: "Rerun" };
// Maximum number of automatic requests for further pages while no run has been found.
const SEARCHES_MAX = 15;
// Fields of the address that do not choose runs by what they are.
const NO_FILTERS = ["before", "columns", "hidden", "exact"];
const TIMES = ["span", "since", "until"];

export function RunsPage({ fields }: { fields: URLSearchParams }) {
  const parameters: Record<string, string> = Object.fromEntries(fields);
  const { before } = parameters;
  const filters = { ...parameters, span: undefined, before: undefined, since: earliestStart(parameters) };
  const names = Object.keys(parameters).filter((name) => !NO_FILTERS.includes(name));
  const isFiltered = names.length > 0;
  const isSearch = names.some((name) => !TIMES.includes(name));
  const { data, error } = useListView<Runs>("runs", { ...filters, before, folded: isSearch ? undefined : "1" }, 10);
  const lines = useFoldedLines(data?.rows ?? [], data?.parents ?? [], { isNewest: !before && !parameters.until, isSearch, hasAllParents: true });
  const columns = data?.columns ?? [];
  // The server has no index for these filters, so a page covers only some runs, however few of them match.
  const isScan = Boolean(parameters.error || parameters.step || parameters.cause);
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
  const total = data?.total ?? (data && !before && !data.next ? data.rows.length : null);
  const isReversed = Number(parameters.since) > Number(parameters.until);
  return (
    <>
      <header class={chosen.length ? "row selected" : "row"}>
        <h1>Runs{total != null && <span class="total"> {total.toLocaleString("en")}</span>}</h1>
        <IfPermitted to="repair">
          <SelectionActions rows={chosen} clear={() => selection.select(chosen, false)} />
          {!chosen.length && act && data && data.rows.length > 1 && (parameters.workflow
            ? <a class="button" href={to("repair", filters)}>{act} all that match</a>
            : <span class="soft">Choose a workflow to {act.toLowerCase()} many at once</span>)}
        </IfPermitted>
        {!chosen.length && data && data.rows.length > 0 && <a class="button" href={apiAddress("download/runs", filters)} download><Icon name="download" />Save as CSV</a>}
      </header>
      <Filters parameters={parameters} isFiltered={isFiltered} columns={columns} />
      {!data ? <Waiting error={error} /> : <Trouble error={error} />}
      {isScan && data?.next && !isSearching && (
        <p class="gaps" role="note">
          {data.rows.length ? `${count(data.rows.length, "match", "matches")} on this page.` : "No match so far."} Runs that started before {clock(data.until!)} have not been searched yet.
        </p>
      )}
      {data && data.rows.length > 0 && data.inOtherCase.length > 0 && (
        <p class="gaps" role="note">No run has this exact <bdi>{data.inOtherCase.join(" or ")}</bdi>, so these runs match in another case.</p>
      )}
      {lines.length > 0 && <RunRows lines={lines} label="Runs, newest first" selection={selection} columns={columns} />}
      {isSearching && <p class="soft late">No match among the newest runs. Searching older ones…</p>}
      {data && data.rows.length === 0 && !isSearching && !(isScan && data.next) && (
        <p class="empty">
          {isReversed ? "The time range ends before it begins." : data.next ? "No match among the runs searched so far." : isFiltered ? `No ${before ? "further " : ""}run matches these filters.` : "There are no runs yet."}
        </p>
      )}
      <p class="pager">
        {before && <a class="button" href={to("runs", { ...parameters, before: undefined })}>Newest</a>}
        {data?.next && <a class="button" href={to("runs", { ...parameters, before: data.next })}>{isScan ? "Search older runs" : `Older than ${clock(data.until!)}`}</a>}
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
