// The main view of a run: one row for each call, nested as in the program, with a bar for its duration.
// The server folds the tree, so the page is as fast with 100,000 steps as with ten.

import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { change } from "../address";
import { Icon, type IconName } from "../icons";
import { statusWord, tone, Trouble, Waiting } from "../parts";
import { useView } from "../server";
import type { Run, StepStatistics } from "../shapes";
import { count, duration } from "../text";
import { type Axis, axisOf } from "./axis";
import "./calls.css";
import { CallDetails } from "./details";
import { usePortions, useSearchText } from "./reading";
import type { Call, CallRow, Calls, Gap } from "./shapes";

// A row that is opened shows this many children, and each click on a gap as many more.
const PAGE = 100;
// Deeper rows are not indented further.
const INDENT_MAX = 14;
// A step that took less than this is not worth a remark, however quick it usually is.
const SLOW_MS_MIN = 500;
const ICONS: Partial<Record<Call["kind"], IconName>> = { workflow: "workflows", loop: "loop", group: "parallel", helper: "function", thread: "function", intervention: "inbox" };

export function CallsView({ run, fields, tabs }: { run: Run; fields: URLSearchParams; tabs: ComponentChildren }) {
  const [typed, type, find] = useSearchText();
  const [step, of, fold] = ["step", "of", "fold"].map((name) => fields.get(name) ?? undefined);
  // A change of the status asks for the rows at once.
  const { data, error } = usePortions<Calls>("calls", { id: run.id, step, of, fold, find: find || undefined, status: run.status }, run.ended === null ? 2 : 10);
  const select = (call: Call) => change({ step: call.id, of: call.run === run.id ? undefined : call.run });
  const setLimit = (inRun: string, id: string, limit: number) => {
    const key = inRun === run.id ? `${id}:` : `${inRun}/${id}:`;
    change({ fold: [...(fold?.split(",") ?? []).filter((one) => !one.startsWith(key)), `${key}${limit}`].join(",") });
  };
  const slowest = data && data.steps > 1 && data.isComplete ? data.slowest : null;
  return (
    <>
      <div class="course">
        <header class="row">
          {tabs}
          <input type="search" class="search-in" aria-label="Find a call" placeholder="Find a call" value={typed} onInput={(event) => type(event.currentTarget.value)} />
        </header>
        {data ? <Trouble error={error} /> : <Waiting error={error} />}
        {data && <Rows run={run} data={data} select={select} setLimit={setLimit} />}
        {data && (
          <p class="soft calls-note" role="status">
            {!data.isComplete ? `${count(data.steps, "step")} read, more follow…` : find ? count(data.matches, "match", "matches") : count(data.steps, "step")}
            {slowest && <> · slowest: <button type="button" onClick={() => select(slowest)}><bdi>{slowest.name}</bdi></button>, {duration(slowest.ended! - slowest.started)}</>}
            {data.longWaits.length > 0 && " · long waits are striped, and drawn shorter"}
          </p>
        )}
      </div>
      <div class="panel" aria-live="off">
        {data?.chosen ? <CallDetails run={run} call={data.chosen} /> : data && <p class="soft">Choose a call to see its input and result.</p>}
      </div>
    </>
  );
}

interface RowsProps { run: Run; data: Calls; select: (call: Call) => void; setLimit: (run: string, id: string, limit: number) => void }

function Rows({ run, data: { rows, chosen, longWaits }, select, setLimit }: RowsProps) {
  const box = useRef<HTMLDivElement>(null);
  const { data: usual } = useView<StepStatistics>(run.workflow.threads.length ? "steps" : "", { name: run.workflow.name, version: run.workflow.version }, 300);
  const medians = new Map(usual?.steps.map(({ thread, node, median }) => [`${thread} ${node}`, median]));
  // The clock of the server may be ahead of the browser's.
  const axis = axisOf(rows[0] ?? run, longWaits, Math.max(Date.now(), ...rows.map((row) => row.ended ?? row.started)));
  const chosenKey = chosen && `${chosen.run} ${chosen.id}`;
  useEffect(() => {
    const view = box.current;
    const row = view?.querySelector<HTMLElement>("[aria-selected=true]");
    if (view && row && (row.offsetTop < view.scrollTop || row.offsetTop + row.offsetHeight > view.scrollTop + view.clientHeight)) view.scrollTop = row.offsetTop - view.clientHeight / 2;
  }, [chosenKey]);
  const toggle = (row: CallRow) => setLimit(row.run, row.id, row.limit ? 0 : PAGE);
  const activate = (row: CallRow | Gap) => (row.kind === "gap" ? setLimit(row.run, row.parent, row.index + PAGE) : select(row));
  const press = (event: KeyboardEvent, row: CallRow | Gap, index: number) => {
    const items = box.current!.querySelectorAll<HTMLElement>("[role=treeitem]");
    const canOpen = row.kind !== "gap" && isOpenable(row);
    const isOpen = canOpen && row.limit > 0;
    const action = ({
      ArrowDown: () => items[index + 1]?.focus(),
      ArrowUp: () => items[index - 1]?.focus(),
      Home: () => items[0]?.focus(),
      End: () => items[items.length - 1]?.focus(),
      ArrowRight: () => (canOpen && !isOpen ? toggle(row) : items[index + 1]?.focus()),
      ArrowLeft: () => (isOpen ? toggle(row) : items[rows.slice(0, index).map(({ depth }) => depth < row.depth).lastIndexOf(true)]?.focus()),
      Enter: () => activate(row),
      " ": () => activate(row),
    } as Record<string, () => void>)[event.key];
    if (!action || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    action();
  };
  const hasChosen = rows.some((row) => `${row.run} ${row.id}` === chosenKey);
  return (
    <div class="calls" role="tree" aria-label={`Calls of ${run.id}`} ref={box}>
      {rows.map((row, index) => {
        const isChosen = `${row.run} ${row.id}` === chosenKey;
        const shared = {
          role: "treeitem" as const, "aria-level": row.depth + 1, "aria-selected": isChosen, "data-row": true, tabIndex: isChosen || (!hasChosen && !index) ? 0 : -1,
          style: { "--depth": Math.min(row.depth, INDENT_MAX) }, onClick: () => activate(row), onKeyDown: (event: KeyboardEvent) => press(event, row, index),
        };
        if (row.kind === "gap") {
          return (
            <div key={`${row.run} ${row.id}`} class="call gap" {...shared}>
              <span class="what"><span class="twist" /><span class="words">Show <bdi>{row.summary}</bdi></span></span>
              <Bar row={row} axis={axis} />
            </div>
          );
        }
        return (
          <div key={`${row.run} ${row.id}`} class={`call ${row.kind} ${toneOf(row)}${row.isMatch ? " match" : ""}`} aria-expanded={isOpenable(row) ? row.limit > 0 : undefined} {...shared}>
            <Words row={row} usual={row.run === run.id && row.kind === "step" ? medians.get(row.step!.node) : null} toggle={() => toggle(row)} />
            <Bar row={row} axis={axis} />
          </div>
        );
      })}
    </div>
  );
}

function isOpenable(row: CallRow): boolean {
  return row.children > 0 || Boolean(row.step?.childRun);
}

/** Returns the colour of a call. A failure that has not ended the run is amber. */
export function toneOf({ status, isHandled }: Call): string {
  return ["ERROR", "EXCEPTION"].includes(status) ? (isHandled ? "wait" : "bad") : tone(status);
}

function Words({ row, usual, toggle }: { row: CallRow; usual: number | null | undefined; toggle: () => void }) {
  const took = (row.ended ?? 0) - row.started;
  const isSlow = usual != null && took > 2 * usual + SLOW_MS_MIN;
  const twist = (event: MouseEvent) => {
    event.stopPropagation();
    toggle();
  };
  return (
    <span class="what">
      {isOpenable(row) ? <span class="twist" title={row.limit ? "Close" : "Open"} onClick={twist}><Icon name="right" /></span> : <span class="twist" />}
      <Icon name={ICONS[row.kind] ?? (row.status === "HALTED" ? "paused" : toneOf(row) as IconName)} />
      <span class="words" title={`${row.name}${row.arguments && `(${row.arguments})`}${row.result && ` → ${row.result}`}`}>
        <span class="signature">
          <bdi class="name">{row.name}</bdi>
          {row.arguments && <span class="soft">(<bdi>{row.arguments}</bdi>)</span>}
          {row.result && <span class="soft"> → <bdi>{row.result}</bdi></span>}
        </span>
        {row.status !== "COMPLETED" && <> <span class="state">{statusWord(row.status)}</span></>}
        {row.summary && row.kind !== "workflow" && <> <bdi class={row.hasFailures && row.kind !== "step" ? "tally wait" : "tally"}>{row.summary}</bdi></>}
        {isSlow && <> <span class="tally wait">usually {duration(usual)}</span></>}
      </span>
      {row.error && <bdi class="why" title={row.error}>{row.error}</bdi>}
    </span>
  );
}

function Bar({ row, axis }: { row: CallRow | Gap; axis: Axis }) {
  const took = Math.max(0, (row.ended ?? axis.now) - row.started);
  return (
    <>
      <span class="took">{(took > 0 || row.kind !== "intervention") && duration(took)}</span>
      <span class="when" aria-hidden="true">
        <span style={axis.place(row)} />
        {axis.waits.filter((wait) => row.started < (wait.ended ?? axis.now) && wait.started < (row.ended ?? axis.now)).map((wait) => <i key={wait.started} style={axis.place(wait)} />)}
      </span>
    </>
  );
}
