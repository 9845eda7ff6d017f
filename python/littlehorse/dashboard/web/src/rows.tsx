// Tables of runs with their identifying values, wait reasons and times.

import { useRef } from "preact/hooks";
import { read, to } from "./address";
import { Moment, RunName, runTitle, Status, Took } from "./parts";
import type { Row, WaitReason } from "./shapes";
import { clock } from "./text";

/** Returns the sentence that explains why a run waits or failed. */
export function sentence(stands: WaitReason): string {
  if (stands.kind === "failure") return stands.text || stands.failure || "";
  if (stands.kind === "resume") return "stopped until it is resumed";
  const words = stands.words.replace(/^it (was )?/, "");
  return stands.moment === null ? words : `${words} ${clock(stands.moment)}`;
}

/** Returns whether a run with this reason was cancelled or replaced. */
export function isCancelled(stands: WaitReason | null | undefined): boolean {
  return stands?.kind === "cancelled" || stands?.kind === "replaced";
}

/** Returns the status that people see. To the server, a cancelled run has ended with an exception. */
export function shownStatus(status: string, stands: WaitReason | null | undefined): string {
  return stands && isCancelled(stands) ? stands.kind : status;
}

/** The selected rows, to which an action applies. */
export interface Selection { has(row: Row): boolean; select(rows: Row[], isOn: boolean): void }

export function RunRows({ rows, label, selection, columns = [] }: { rows: Row[]; label: string; selection?: Selection; columns?: string[] }) {
  const last = useRef("");
  const box = (name: string, isOn: boolean, select: (event: MouseEvent, isOn: boolean) => void) => (
    <input type="checkbox" class="tick" aria-label={name} checked={isOn}
      onMouseDown={(event) => { if (event.shiftKey) event.preventDefault(); }}
      onClick={(event) => select(event, event.currentTarget.checked)} />
  );
  return (
    <table class={columns.length ? "runs more" : "runs"} aria-label={label}>
      <thead>
        <tr><th>{selection && box("Select all rows", rows.every(selection.has), (_, isOn) => selection.select(rows, isOn))}Run</th><th>Status</th><th>Details</th><th>Workflow</th><th class="end">Started</th><th class="end">Duration</th>{columns.map((name) => <th key={name} class="spare"><bdi>{name}</bdi></th>)}</tr>
      </thead>
      <tbody>
        {rows.map((row, index) => (
          <tr key={row.id} class={selection?.has(row) ? "chosen" : ""}>
            <td>
              {selection && box(`Select ${runTitle(row.id, row.about)}`, selection.has(row), (event, isOn) => {
                // Shift selects all rows since the previous click.
                const from = event.shiftKey ? rows.findIndex(({ id }) => id === last.current) : -1;
                last.current = row.id;
                selection.select(from < 0 ? [row] : rows.slice(Math.min(from, index), Math.max(from, index) + 1), isOn);
              })}
              <RunName id={row.id} about={row.about} />
              {row.stands && <span class="reason narrow"><bdi class="short">{sentence(row.stands)}</bdi></span>}
            </td>
            <td><a class="plain" href={to("runs", { status: row.status })}><Status of={shownStatus(row.status, row.stands)} /></a></td>
            <td class="reason">{row.stands && <Reason row={row} stands={row.stands} />}</td>
            <td><a class="plain" href={to("runs", { workflow: row.workflow })}><bdi>{row.workflow}</bdi></a></td>
            <td class="end"><Moment at={row.started} /></td>
            <td class="end"><Took from={row.started} to={row.ended} /></td>
            {columns.map((name) => <td key={name} class="spare">{row.values[name] && <ValueLink row={row} name={name} />}</td>)}
          </tr>
        ))}
      </tbody>
    </table>
  );
}

/** A value in a column. A click filters by it. */
function ValueLink({ row, name }: { row: Row; name: string }) {
  const value = row.values[name]!;
  if (value.type === "null") return <span class="soft">nothing</span>;
  return <a class="plain" href={to("runs", { ...Object.fromEntries(read().fields), before: undefined, [`var.${name}`]: value.text })}><bdi class="short">{value.text}</bdi></a>;
}

function Reason({ row, stands }: { row: Row; stands: WaitReason }) {
  const isFailure = stands.kind === "failure";
  return (
    <>
      {isFailure && (
        <a class="plain step" href={to("runs", { workflow: row.workflow, status: row.status, step: stands.subject })}>
          <bdi>{stands.subject}</bdi>
        </a>
      )}
      <bdi class="short">{sentence(stands)}</bdi>
      {row.others > 0 && <span class="soft"> and {row.others} more</span>}
    </>
  );
}
