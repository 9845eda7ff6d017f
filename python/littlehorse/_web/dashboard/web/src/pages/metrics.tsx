// The page "Metrics": counts, failures and durations of runs, and open user tasks.

import { to } from "../address";
import { Plot } from "../chart";
import { Icon } from "../icons";
import { Blank, Section, Trouble } from "../parts";
import { apiAddress, useView } from "../server";
import { count, duration } from "../text";

interface RunCounts { started: number; completed: number; failed: number }
interface Workflow extends RunCounts { name: string; before: RunCounts; median: number | null; slowest: number | null }
interface OpenTasks { form: string; who: string; open: number }
interface Metrics { timed: number; span: number; workflows: Workflow[]; days: (RunCounts & { at: number })[]; people: OpenTasks[] }

const TOTALS: [name: keyof RunCounts, title: string][] = [["started", "Started"], ["completed", "Completed"], ["failed", "Failed"]];
const DATES_MAX = 4;
const DATES = new Intl.DateTimeFormat("en", { month: "short", day: "numeric", timeZone: "UTC" });

export function MetricsPage() {
  const { data, error } = useView<Metrics>("numbers", {}, 30);
  if (!data) return <Blank error={error} />;
  const all = sum(data.workflows);
  const before = sum(data.workflows.map((one) => one.before));
  if (!all.started && !before.started) return <><h1>Metrics</h1><Trouble error={error} /><p class="empty">No run has started in the last {2 * data.span} days.</p></>;
  return (
    <>
      <header class="row">
        <h1>Metrics</h1>
        <span class="soft">runs that started in the last {data.span} days</span>
        <a class="button" href={apiAddress("download/numbers")} download><Icon name="download" />Save as CSV</a>
      </header>
      <Trouble error={error} />
      <dl class="totals">
        {TOTALS.map(([name, title]) => (
          <div key={name}>
            <dt>{title}</dt>
            <dd class={name === "failed" && all.failed ? "amount bad" : "amount"}>{all[name].toLocaleString("en")}</dd>
            {before.started > 0 && <dd class="soft">{before[name].toLocaleString("en")} in the previous week</dd>}
          </div>
        ))}
      </dl>
      <div class="pair">
        <div>
          <Section title="By workflow" aside={<span class="soft">durations of the newest {data.timed} completed runs</span>}><ByWorkflow data={data} /></Section>
          {data.people.length > 0 && <Section title="Open user tasks" aside={<a href={to("inbox")}>Inbox</a>}><People rows={data.people} /></Section>}
        </div>
        <Section title="By day" aside={<span class="soft">days in UTC</span>}><Days days={data.days} /></Section>
      </div>
    </>
  );
}

function sum(parts: RunCounts[]): RunCounts {
  const add = (name: keyof RunCounts) => parts.reduce((total, part) => total + part[name], 0);
  return { started: add("started"), completed: add("completed"), failed: add("failed") };
}

function ByWorkflow({ data }: { data: Metrics }) {
  return (
    <table aria-label="By workflow">
      <thead>
        <tr>
          <th>Workflow</th><th class="end">Started</th><th class="end spare">Previous week</th><th class="end">Failed</th>
          <th class="end spare">Median</th><th class="end">Slowest</th>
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
      <thead><tr><th>Task</th><th>First assigned to</th><th class="end">Open</th></tr></thead>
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

/** Runs per day, the latest day last, as a chart and as a table. */
function Days({ days }: { days: Metrics["days"] }) {
  const date = (at: number) => new Date(at).toISOString().slice(0, 10);
  const columns = days.map(({ at, started, failed }) => ({ title: `${date(at)}: ${count(started, "run")} started, ${failed.toLocaleString("en")} failed`, all: started, failed }));
  const step = Math.ceil(days.length / DATES_MAX);
  return (
    <>
      <div class="since daily">
        <p class="key"><span>started</span> <span class="failed">of which failed</span></p>
        <Plot columns={columns} label="Runs per day. The table below has the numbers." />
        <div class="hours" aria-hidden="true">
          {days.map(({ at }, index) => (days.length - 1 - index) % step === 0 && <span key={at} style={{ left: `${(100 * (index + 0.5)) / days.length}%` }}>{DATES.format(at)}</span>)}
        </div>
      </div>
      <table aria-label="By day">
        <thead><tr><th>Day</th><th class="end">Started</th><th class="end">Failed</th></tr></thead>
        <tbody>
          {days.slice(days.findIndex(({ started }) => started > 0)).map(({ at, started, failed }) => (
            <tr key={at}>
              <td>{date(at)}</td>
              <td class="end">{started.toLocaleString("en")}</td>
              <td class={failed ? "end bad" : "end soft"}>{failed.toLocaleString("en")}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </>
  );
}
