// Tables of runs: one line for each, with its title, status, wait reason and times.

import { useRef } from "preact/hooks";
import { type Fields, read, to } from "./address";
import { type Line, parentOf } from "./folding";
import { Icon } from "./icons";
import { Moment, RunName, runTitle, Status, Took } from "./parts";
import type { Row, WaitReason } from "./shapes";
import { clock, count } from "./text";

/** Returns the sentence that explains why a run waits or failed. */
export function sentence(stands: WaitReason): string {
  if (stands.kind === "failure") return stands.text || stands.failure || "";
  if (stands.below) {
    const reason = sentence(stands.below.stands);
    const link = stands.below.stands.words.startsWith("it ") ? ", which " : ": ";
    return `waits for ${stands.below.workflows.join(" → ")}${link}${reason}`;
  }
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

/** Returns a link to the list of runs with further filters. In that list, the present filters stay. */
function narrowed(filters: Fields): string {
  const { page, fields } = read();
  return to("runs", { ...(page === "runs" && Object.fromEntries(fields)), before: undefined, ...filters });
}

/** The selected rows, to which an action applies. */
export interface Selection { has(row: Row): boolean; select(rows: Row[], isOn: boolean): void }

export function RunRows({ lines, label, selection, columns = [] }: { lines: Line[]; label: string; selection?: Selection; columns?: string[] }) {
  const last = useRef("");
  // The first value is the link to the run.
  const [first, ...others] = columns;
  // Folded runs are never selected along with others: an action applies only to what is visible.
  const rows = lines.flatMap(({ row }) => row ?? []);
  const box = (name: string, isOn: boolean, select: (event: MouseEvent, isOn: boolean) => void) => (
    <input type="checkbox" class="tick" aria-label={name} checked={isOn}
      onMouseDown={(event) => { if (event.shiftKey) event.preventDefault(); }}
      onClick={(event) => select(event, event.currentTarget.checked)} />
  );
  const rowBox = (row: Row) => selection && box(`Select ${runTitle(row.id, row.about)}`, selection.has(row), (event, isOn) => {
    // Shift selects all rows since the previous click.
    const [from, index] = [event.shiftKey ? rows.findIndex(({ id }) => id === last.current) : -1, rows.indexOf(row)];
    last.current = row.id;
    selection.select(from < 0 ? [row] : rows.slice(Math.min(from, index), Math.max(from, index) + 1), isOn);
  });
  return (
    <table class={columns.length ? `runs more${lines.every(({ row }) => row && !row.stands) ? " settled" : ""}` : "runs"} style={{ "--values": columns.length }} aria-label={label}>
      <thead>
        <tr>
          <th>{selection && box("Select all rows", rows.length > 0 && rows.every(selection.has), (_, isOn) => selection.select(rows, isOn))}{first ? <bdi>{first}</bdi> : "Run"}</th>
          {others.map((name) => <th key={name} class="spare"><bdi>{name}</bdi></th>)}
          <th>Status</th><th class="details">Details</th><th class="workflow">Workflow</th>
          <th class="end spare">Started</th><th class="end took">Duration</th>
        </tr>
      </thead>
      <tbody>
        {lines.map((line) => {
          const { row } = line;
          return row ? (
            <tr key={row.id} class={selection?.has(row) ? "chosen" : ""}>
              <td>{rowBox(row)}<Title row={row} line={line} columns={columns} /></td>
              <Cells row={row} columns={others} />
            </tr>
          ) : (
            <tr key={`children of ${line.id}`}>
              <td colSpan={6 + others.length}><span class="family"><Fold line={line} /> <span class="soft">of</span> <RunName id={line.id} about={[]} /></span></td>
            </tr>
          );
        })}
      </tbody>
    </table>
  );
}

function Title({ row, line, columns }: { row: Row; line: Line; columns: string[] }) {
  const parent = parentOf(row.id);
  const values = (names: string[]) => names.flatMap((name) => (row.values[name] && row.values[name].type !== "null" ? [{ name, value: row.values[name] }] : []));
  // A parent from another page has no values.
  const hasColumns = values(columns).length > 0;
  return (
    <>
      <div class={line.depth ? "run-title nested" : "run-title"} style={{ "--depth": line.depth }}>
        {line.depth && <a class="soft" href={to("run", { id: parent })} title={`Child run of ${parent}`} aria-label={`Parent run ${parent}`}><Icon name="child" /></a>}
        <RunName id={row.id} about={hasColumns ? values(columns.slice(0, 1)) : row.about} isOwnId={Boolean(line.depth)} isBrief />
        {parent && !line.depth && <a class="soft parent" href={to("run", { id: parent })} title={`Child run of ${parent}`}>in <bdi>{parent}</bdi></a>}
        <Fold line={line} />
      </div>
      {hasColumns && columns.length > 1 && <span class="narrow"><bdi class="short">{runTitle("", values(columns.slice(1)))}</bdi></span>}
      {row.stands && <span class="reason narrow"><bdi class="short">{sentence(row.stands)}</bdi></span>}
    </>
  );
}

/** The button that shows the child runs of a line. It names failures, so that folding hides none. */
function Fold({ line: { fold } }: { line: Line }) {
  if (!fold) return null;
  const failed = fold.rows.filter(({ status }) => status === "ERROR").length;
  const size = fold.isComplete ? count(fold.rows.length, "child", "children") : `${fold.rows.length}+ children`;
  return (
    <button type="button" class="fold" aria-expanded={fold.isOpen} onClick={fold.toggle}>
      <Icon name="right" />{size}{failed > 0 && <span class="bad"> {failed < fold.rows.length || !fold.isComplete ? `${failed} failed` : "failed"}</span>}
    </button>
  );
}

function Cells({ row, columns }: { row: Row; columns: string[] }) {
  return (
    <>
      {columns.map((name) => <td key={name} class="spare value">{row.values[name] && <ValueLink row={row} name={name} />}</td>)}
      <td><a class="plain" href={narrowed({ status: row.status })}><Status of={shownStatus(row.status, row.stands)} /></a></td>
      <td class="details">{row.stands && <Reason row={row} stands={row.stands} />}</td>
      <td class="workflow"><a class="plain" href={narrowed({ workflow: row.workflow })} title={row.workflow}><bdi class="short">{row.workflow}</bdi></a></td>
      <td class="end spare"><Moment at={row.started} /></td>
      <td class="end took"><Took from={row.started} to={row.ended} /></td>
    </>
  );
}

/** A value in a column. A click filters by it. */
function ValueLink({ row, name }: { row: Row; name: string }) {
  const value = row.values[name]!;
  if (value.type === "null") return <span class="soft">nothing</span>;
  if (value.isPart || value.isCut) return <bdi class="short" title={value.text}>{value.text}</bdi>;
  return <a class="plain" href={narrowed({ workflow: row.workflow, [`var.${name}`]: value.text, [`var.${name}:in`]: undefined })} title={value.text}><bdi class="short">{value.text}</bdi></a>;
}

function Reason({ row, stands }: { row: Row; stands: WaitReason }) {
  const text = sentence(stands);
  return (
    <div class="reason">
      {stands.kind === "failure" && (
        <a class="plain step" href={narrowed({ workflow: row.workflow, status: row.status, step: stands.subject })}><bdi>{stands.subject}</bdi></a>
      )}
      <bdi class="short" title={text}>{text}</bdi>
      {stands.rerun && <a class="one-line" href={to("run", { id: stands.rerun })}>was rerun</a>}
      {row.others > 0 && <span class="one-line">and {row.others} more</span>}
    </div>
  );
}
