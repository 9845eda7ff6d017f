// The page "Numbers": counts, failures and durations of runs, and open user tasks.

import { to } from "../address";
import { Blank, Section, Trouble } from "../parts";
import { apiAddress, useView } from "../server";
import { count, duration } from "../text";

interface RunCounts { started: number; completed: number; failed: number }
interface Workflow extends RunCounts { name: string; before: RunCounts; median: number | null; slowest: number | null }
interface OpenTasks { form: string; who: string; open: number }
interface Numbers { timed: number; span: number; workflows: Workflow[]; days: (RunCounts & { at: number })[]; people: OpenTasks[] }

export function NumbersPage() {
  const { data, error } = useView<Numbers>("numbers", {}, 30);
  if (!data) return <Blank error={error} />;
  const all = sum(data.workflows);
  const before = sum(data.workflows.map((one) => one.before));
  if (!all.started && !before.started) return <><h1>Nothing has run yet.</h1><Trouble error={error} /></>;
  return (
    <>
      <header class="row">
        <h1>{count(all.started, "run")} started in {data.span} days, {all.failed.toLocaleString("en")} failed.</h1>
        <a class="button" href={apiAddress("download/numbers")} download>Save as CSV</a>
      </header>
      {before.started > 0 && <p class="soft">In the {data.span} days before, {count(before.started, "run")} started and {before.failed.toLocaleString("en")} failed.</p>}
      <Trouble error={error} />
      <div class="pair">
        <div>
          <Section title="By workflow"><ByWorkflow data={data} /></Section>
          {data.people.length > 0 && <Section title="Open user tasks" aside={<a href={to("inbox")}>Inbox</a>}><People rows={data.people} /></Section>}
        </div>
        <Section title="By day" aside={<span class="soft">from midnight UTC</span>}><Days days={data.days} /></Section>
      </div>
    </>
  );
}

function sum(parts: RunCounts[]): RunCounts {
  const add = (name: keyof RunCounts) => parts.reduce((total, part) => total + part[name], 0);
  return { started: add("started"), completed: add("completed"), failed: add("failed") };
}

function ByWorkflow({ data }: { data: Numbers }) {
  return (
    <table aria-label="By workflow">
      <thead>
        <tr>
          <th>Workflow</th><th class="end">Started</th><th class="end spare">Previous week</th><th class="end">Failed</th>
          <th class="end spare" title={`Of the newest ${data.timed} that completed`}>Median</th>
          <th class="end" title={`Of the newest ${data.timed} that completed`}>Slowest</th>
        </tr>
      </thead>
      <tbody>{[...data.workflows].sort((one, other) => other.started - one.started).map((one) => <Line key={one.name} of={one} />)}</tbody>
    </table>
  );
}

function Line({ of }: { of: Workflow }) {
  const number = (many: number, status?: string) => (
    <td class="end">{many ? <a class={`plain${status === "ERROR" ? " bad" : ""}`} href={to("runs", { workflow: of.name, status })}>{many.toLocaleString("en")}</a> : <span class="soft">0</span>}</td>
  );
  return (
    <tr>
      <td><a class="run" href={to("workflow", { name: of.name })} data-row><bdi class="name">{of.name}</bdi></a></td>
      {number(of.started)}
      <td class="end spare soft">{of.before.started.toLocaleString("en")}</td>
      {number(of.failed, "ERROR")}
      <td class="end spare">{of.median !== null && duration(of.median)}</td>
      <td class="end">{of.slowest !== null && duration(of.slowest)}</td>
    </tr>
  );
}

function People({ rows }: { rows: OpenTasks[] }) {
  return (
    <table aria-label="Open user tasks">
      <thead><tr><th>Task</th><th>For</th><th class="end">Open</th></tr></thead>
      <tbody>
        {rows.map((row) => (
          <tr key={`${row.form} ${row.who}`}>
            <td><bdi>{row.form}</bdi></td><td><bdi>{row.who}</bdi></td><td class="end">{row.open.toLocaleString("en")}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

/** Runs per day, the latest day last. The length of a bar is relative to the busiest day. */
function Days({ days }: { days: Numbers["days"] }) {
  // Omits the days before the first run.
  const shown = days.slice(days.findIndex(({ started }) => started > 0));
  const most = Math.max(1, ...days.map(({ started }) => started));
  const share = (part: number) => ({ width: `${(100 * part) / most}%` });
  return (
    <table class="days" aria-label="By day">
      <thead><tr><th>Day</th><th class="end">Started</th><th class="end">Failed</th><td /></tr></thead>
      <tbody>
        {shown.map(({ at, started, failed }) => (
          <tr key={at}>
            <td>{new Date(at).toISOString().slice(0, 10)}</td>
            <td class="end">{started.toLocaleString("en")}</td>
            <td class={failed ? "end bad" : "end soft"}>{failed.toLocaleString("en")}</td>
            <td aria-hidden="true"><span class="amount"><span class="failed" style={share(failed)} /><span style={share(started - failed)} /></span></td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
