// The log of a run: what the workflow and its tasks have logged, in the order of time.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { change, to } from "../address";
import { Trouble, Waiting } from "../parts";
import type { Run } from "../shapes";
import { clock, count, zone } from "../text";
import { usePortions, useSearchText } from "./reading";
import type { Call, Log, LogEntry } from "./shapes";

// The details of a row have this many of its latest entries.
const ENTRIES_OF_ROW = 8;
// A reader who is less than this many pixels from the end follows the log.
const END_PIXELS = 40;
const TONES: Record<string, string> = { WARNING: "wait", ERROR: "bad", CRITICAL: "bad" };

export function LogView({ run, fields, tabs }: { run: Run; fields: URLSearchParams; tabs: ComponentChildren }) {
  const [typed, type, find] = useSearchText();
  const [before, setBefore] = useState<number>();
  const row = fields.get("row") ?? undefined;
  const query = { id: run.id, row, find: find || undefined, before: before ? String(before) : undefined, status: run.status };
  const { data, error } = usePortions<Log>("log", query, run.ended === null ? 2 : 10);
  const box = useRef<HTMLDivElement>(null);
  const isAtEnd = useRef(true);
  useLayoutEffect(() => {
    if (box.current && isAtEnd.current) box.current.scrollTop = box.current.scrollHeight;
  }, [data]);
  const scroll = ({ currentTarget: view }: { currentTarget: HTMLElement }) => {
    isAtEnd.current = view.scrollHeight - view.scrollTop - view.clientHeight < END_PIXELS;
  };
  const search = (text: string) => {
    setBefore(undefined);
    type(text);
  };
  return (
    <div class="course">
      <header class="row">
        {tabs}
        <input type="search" class="search-in" aria-label="Find in the log" placeholder="Find in the log" value={typed} onInput={(event) => search(event.currentTarget.value)} />
      </header>
      {data ? <Trouble error={error} /> : <Waiting error={error} />}
      {data && data.entries.length > 0 && (
        <div class="log-box" ref={box} tabIndex={0} role="group" aria-label="Log" onScroll={scroll}><Entries of={data.entries} run={run.id} workflow={run.workflow.name} /></div>
      )}
      {data && (
        <p class="soft actions">
          {data.total ? count(data.total, "entry", "entries") : find ? "No entry has this text." : "Nothing has been logged. A task's entries appear when its attempt ends."}
          {data.first > 0 && <button type="button" onClick={() => setBefore(data.first)}>Earlier entries</button>}
          {before !== undefined && <button type="button" onClick={() => setBefore(undefined)}>Latest entries</button>}
          {row && <button type="button" onClick={() => change({ row: undefined })}>Log of the whole run</button>}
        </p>
      )}
    </div>
  );
}

/** The latest entries of the steps in a row. Those of the workflow have its own entries too. */
export function LogOfRow({ run, call }: { run: Run; call: Call }) {
  const row = call.kind === "workflow" ? undefined : call.id;
  const { data } = usePortions<Log>("log", { id: call.run, row, limit: String(ENTRIES_OF_ROW), status: call.status }, call.ended === null ? 2 : 30);
  if (!data?.total) return null;
  return (
    <>
      <h3>Log</h3>
      <Entries of={data.entries} run={call.run} workflow={run.workflow.name} />
      {data.first > 0 && <a href={to("run", { id: call.run, view: "log", row })}>All {count(data.total, "entry", "entries")}</a>}
    </>
  );
}

function Entries({ of, run, workflow }: { of: LogEntry[]; run: string; workflow: string }) {
  zone.use();
  return (
    <ol class="log">
      {of.map(({ time, level, text, task, step, attempt }, index) => (
        <li key={index}>
          <time class="soft" title={clock(time, true)}>{clock(time)}</time>{" "}
          {task ? <a href={to("run", { id: run, step })}><bdi>{task}</bdi>{attempt > 1 && `, attempt ${attempt}`}</a> : <bdi class="own">{workflow}</bdi>}{" "}
          <span class="text">{level && <><span class={`level ${TONES[level] ?? ""}`}>{level}</span> </>}<bdi>{text}</bdi></span>
        </li>
      ))}
    </ol>
  );
}
