// The pages of workflows: the list, and for each workflow its diagram, start form and schedules.

import { useState } from "preact/hooks";
import { change, go, to } from "../address";
import { HistoryChart, useHistory } from "../chart";
import { Diagram } from "../diagram/diagram";
import { type Box, isPoint, kindWord } from "../diagram/shapes";
import { Start } from "../forms/start";
import { Blank, Moment, Section, Trouble, Until } from "../parts";
import { type Schedule, Schedules } from "../forms/schedules";
import { useView } from "../server";
import { type LineMark, lineKey, Source } from "../source";
import { useListView } from "../steady";
import type { Node, StepNumbers, StepStatistics, ThreadSpec, Workflow } from "../shapes";
import { count, duration } from "../text";
import { ApplicationFilter } from "./applications";

interface WorkflowSummary { name: string; application: string; version: string; versions: number; created: number; running: number; failed: number }
interface Change { sign: "+" | "-"; text: string }
interface VersionUse { version: string; open: number; failed: number; schedules: string[]; tasks: { name: string; title: string; workers: number | null }[] }
interface One { application: string; deployedBy: string; inUse: VersionUse[]; workflow: Workflow; versions: string[]; before: string | null; changes: Change[]; schedules: Schedule[] }

// A shorter list needs no filter.
const FILTERED_MIN = 20;

export function WorkflowsPage({ fields }: { fields: URLSearchParams }) {
  const { data, error } = useListView<{ days: number; workflows: WorkflowSummary[]; schedules: Schedule[] }>("workflows", {}, 10);
  if (!data) return <Blank error={error} />;
  const part = fields.get("part") ?? "";
  const application = fields.get("application") ?? "";
  const hasApplications = Boolean(application) || data.workflows.some((one) => one.application);
  const owned = data.workflows.filter((one) => !application || one.application === application);
  const schedules = data.schedules.filter((one) => !application || owned.some(({ name }) => name === one.workflow));
  const shown = owned.filter(({ name }) => name.toLowerCase().includes(part.toLowerCase()));
  return (
    <>
      <h1>Workflows{data.workflows.length >= FILTERED_MIN && <span class="total"> {data.workflows.length.toLocaleString("en")}</span>}</h1>
      <Trouble error={error} />
      {(hasApplications || data.workflows.length >= FILTERED_MIN) && (
        <div class="filters">
          <ApplicationFilter of={data.workflows} chosen={application} choose={(name) => change({ application: name })} />
          <label>Name contains <input value={part} onInput={(event) => change({ part: event.currentTarget.value })} autocomplete="off" spellcheck={false} /></label>
        </div>
      )}
      {data.workflows.length > 0 && !shown.length && <p class="empty">No workflow name contains this text.</p>}
      {!data.workflows.length && <p class="empty">No workflow is registered yet. <code>lh deploy</code> registers the workflows of a Python file.</p>}
      {shown.length > 0 && (
        <table aria-label="Workflows">
          <thead><tr><th>Name</th>{hasApplications && <th class="spare">Application</th>}<th>Version</th><th class="end spare">Registered</th><th class="end">Running</th><th class="end">Failed in {data.days} days</th><th class="end spare">Runs</th></tr></thead>
          <tbody>
            {shown.map((one) => (
              <tr key={one.name}>
                <td><a class="run" href={to("workflow", { name: one.name })} data-row><bdi class="name">{one.name}</bdi></a></td>
                {hasApplications && <td class="spare">{one.application}</td>}
                <td class="one-line">{one.version}{one.versions > 1 && <span class="soft spare">, {one.versions} versions</span>}</td>
                <td class="end spare"><Moment at={one.created} /></td>
                <td class="end">{one.running ? <a class="plain" href={to("runs", { workflow: one.name, status: "RUNNING" })}>{one.running.toLocaleString("en")}</a> : <span class="soft">0</span>}</td>
                <td class="end">{one.failed ? <a class="plain bad" href={to("workflow", { name: one.name })}>{one.failed.toLocaleString("en")}</a> : <span class="soft">0</span>}</td>
                <td class="end spare"><a href={to("runs", { workflow: one.name })}>Show runs</a></td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {schedules.length > 0 && (
        <Section title="Upcoming scheduled runs">
          <ul class="waits">
            {schedules.map((one) => (
              <li key={one.id}>
                <a class="run" href={to("workflow", { name: one.workflow })} data-row><bdi class="name">{one.workflow}</bdi><bdi class="soft id">{one.id}</bdi></a>
                <code class="short soft">{one.cron} {one.zone}</code>
                {one.next !== null ? <Until at={one.next} /> : one.isPaused && <span class="soft">paused</span>}
              </li>
            ))}
          </ul>
        </Section>
      )}
    </>
  );
}

export function WorkflowPage({ fields }: { fields: URLSearchParams }) {
  const name = fields.get("name") ?? "";
  const { data, error } = useView<One>("workflow", { name, version: fields.get("version") ?? undefined }, 10);
  const { data: many } = useView<StepStatistics>("steps", { name, version: fields.get("version") ?? undefined }, 10);
  const chart = useHistory(name);
  const history = chart.data;
  const [node, choose] = useState("");
  if (!data) return <Blank error={error} />;
  const { workflow } = data;
  const thread = workflow.threads.find((one) => one.name === fields.get("thread")) ?? workflow.threads[0]!;
  const view = fields.get("view") ?? "diagram";
  const tab = (name: string, text: string) => <button type="button" aria-pressed={view === name} onClick={() => change({ view: name })}>{text}</button>;
  const isOwn = (box: Box) => box.workflow === name;
  const select = (box: Box) => {
    if (!box.node) return;
    if (!isOwn(box)) return go("workflow", { name: box.workflow });
    choose(box.node);
    change({ thread: box.thread });
  };
  const marks = new Map<string, LineMark>(workflow.threads.flatMap(({ name: of, nodes }) => nodes.filter((one) => !isPoint(one)).flatMap((one) => one.lines.slice(-1).map((line) => [
    lineKey(line), { tone: "", note: "", isCurrent: false, isChosen: one.name === node, choose: () => { choose(one.name); change({ thread: of }); } },
  ]))));
  return (
    <>
      <header class="row">
        <h1><bdi>{name}</bdi></h1>
        <label>Version <select value={workflow.version} onChange={(event) => change({ version: event.currentTarget.value }, true)}>
          {data.versions.map((version) => <option key={version} value={version}>{version}</option>)}
        </select></label>
        {data.application && <a class="soft" href={to("workflows", { application: data.application })}>Application {data.application}</a>}
        {data.deployedBy && <span class="soft">Deployed by <bdi>{data.deployedBy}</bdi></span>}
        {data.versions.length > 1 && <a class="button" href={to("compare", { workflow: name, one: workflow.version, other: data.before ?? undefined })}>Compare versions</a>}
        <a class="button" href={to("runs", { workflow: name })}>Show runs</a>
      </header>
      <Trouble error={error} />
      <p class="stuck">{many && <Bottlenecks workflow={workflow} many={many} />}</p>
      {(many?.steps.length || history?.completed.some(Boolean) || history?.failed.some(Boolean)) && <HistoryChart of={chart} workflow={name} />}
      <section class="history drawn" aria-label="Diagram">
        <div class="course">
          {workflow.source.length > 0 && <div class="tabs" role="group" aria-label="Shown as">{tab("diagram", "Diagram")}{tab("source", "Source")}</div>}
          {view === "source" ? <Source functions={workflow.source} marks={marks} />
            : <Diagram key={`${name} ${workflow.version}`} of={{ name, version: workflow.version }} seconds={60} label={`Diagram of ${name}`}
                numbers={(box) => (isOwn(box) ? many?.steps.find((one) => one.thread === box.thread && one.node === box.node) : undefined)}
                isChosen={(box) => isOwn(box) && box.thread === thread.name && box.node === node} isExplicit choose={select} />}
          {many && many.steps.length > 0 && view !== "source" && <Legend many={many} />}
        </div>
        <div class="panel">
          {node && thread.nodes.some((one) => one.name === node)
            ? <Plan workflow={name} node={thread.nodes.find((one) => one.name === node)!} days={many?.days ?? 0}
                numbers={many?.steps.find((one) => one.thread === thread.name && one.node === node)} close={() => choose("")} />
            : <Start schedules={data.schedules} key={`${name} ${workflow.version}`} workflow={workflow} isLatest={workflow.version === data.versions[0]} like={fields.get("like") ?? ""} />}
        </div>
      </section>
      {workflow.threads.map((one, index) => <VariablesTable key={one.name} thread={one} title={index ? `Variables of ${one.title}` : "Variables"} />)}
      {data.changes.length > 0 && <Changes before={data.before!} changes={data.changes} />}
      {data.inUse.some(({ version }) => version !== data.versions[0]) && <VersionsInUse name={name} versions={data.inUse} />}
      <Schedules schedules={data.schedules} />
    </>
  );
}

/** Names the steps where most runs fail or wait and the slowest step, with links to the runs. */
function Bottlenecks({ workflow, many }: { workflow: Workflow; many: StepStatistics }) {
  const most = (amount: (one: StepNumbers) => number) =>
    many.steps.reduce<StepNumbers | undefined>((best, one) => (amount(one) > (best ? amount(best) : 0) ? one : best), undefined);
  const nodeOf = (one: StepNumbers) => workflow.threads.find(({ name }) => name === one.thread)?.nodes.find(({ name }) => name === one.node);
  const title = (one: StepNumbers) => nodeOf(one)?.title ?? one.title;
  // The diagram has no card on which these could be counted.
  const inCode = many.steps.filter((one) => one.errors > 0 && (!nodeOf(one) || isPoint(nodeOf(one)!)));
  const failed = most((one) => (inCode.includes(one) ? 0 : one.errors));
  const waiting = most(({ here }) => here);
  const slow = most(({ share }) => share);
  const runs = (one: StepNumbers, status: string) => (
    <a href={to("runs", { workflow: workflow.name, status, step: title(one) })}><bdi>{title(one)}</bdi></a>
  );
  const parts = [
    failed && <>{count(failed.errors, "run")} failed at {runs(failed, "ERROR")} in {many.days} days.</>,
    ...inCode.map((one) => <>{count(one.errors, "run")} failed in the code of {runs(one, "ERROR")}{workflow.isPython && " or in a TaskGroup"}.</>),
    waiting && <>{count(waiting.here, "run is", "runs are")} at {runs(waiting, "RUNNING")}.</>,
    slow && slow.median !== null && slow.median >= 1 && <>Slowest step: <bdi>{title(slow)}</bdi>, with {Math.round(100 * slow.share)} % of the time of all steps.</>,
    many.elsewhere > 0 && <>{many.elsewhere.toLocaleString("en")} {many.elsewhere === 1 ? "open run has" : "open runs have"} another version.</>,
  ].filter(Boolean);
  if (!parts.length && !many.steps.length) return <span class="soft">Version {workflow.version} has no runs yet. The chart shows all versions.</span>;
  return <>{parts.map((part, index) => <span key={index}>{part}</span>)}</>;
}

/** Explains the counters that the diagram contains. */
function Legend({ many }: { many: StepStatistics }) {
  const has = (amount: (one: StepNumbers) => number) => many.steps.some((one) => amount(one) > 0);
  return (
    <p class="soft legend">
      {has(({ errors }) => errors) && <span><span class="status bad">failed</span> in {many.days} days</span>}
      {has(({ exceptions }) => exceptions) && <span><span class="status">exceptions</span> of the workflow in {many.days} days</span>}
      {has(({ stopped }) => stopped) && <span class="status wait">stopped</span>}
      {has(({ here }) => here) && <span class="status busy">there now</span>}
      {many.runs > 0 && <span>bar and time: {many.runs === 1 ? "the last run" : `the last ${many.runs} runs`} that completed</span>}
    </p>
  );
}

/** The versions that have open or failed runs or schedules, with the tasks for which they need workers. */
function VersionsInUse({ name, versions }: { name: string; versions: VersionUse[] }) {
  return (
    <Section title="Versions in use">
      <table aria-label="Versions in use">
        <thead><tr><th>Version</th><th>Used by</th><th>Needs workers for</th></tr></thead>
        <tbody>
          {versions.map(({ version, open, failed, schedules, tasks }) => (
            <tr key={version}>
              <td><a href={to("workflow", { name, version })}>{version}</a></td>
              <td>{[open > 0 && count(open, "open run"), failed > 0 && count(failed, "failed run"), schedules.length > 0 && count(schedules.length, "schedule")].filter(Boolean).join(", ")}</td>
              <td>{tasks.map((one, index) => (
                <span key={one.name}>
                  {index > 0 && ", "}<a href={to("tasks", { name: one.name })}><bdi>{one.title}</bdi></a>
                  {one.workers === 0 && <> <span class="status bad">no worker</span></>}
                </span>
              ))}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </Section>
  );
}

/** The differences between this version and the previous one. */
function Changes({ before, changes }: { before: string; changes: Change[] }) {
  return (
    <Section title={`Changed since ${before}`}>
      <ul class="changes" aria-label={`Changed since ${before}`}>
        {changes.map(({ sign, text }, index) => (
          <li key={index} class={sign === "-" ? "soft" : ""}><span aria-label={sign === "-" ? "gone:" : "new:"} role="img">{sign === "-" ? "−" : "+"}</span> <bdi>{text}</bdi></li>
        ))}
      </ul>
    </Section>
  );
}

function Plan({ workflow, node, numbers, days, close }: {
  workflow: string; node: Node; numbers: StepNumbers | undefined; days: number; close: () => void;
}) {
  const edges = node.edges.filter(({ when, sets }) => when || sets.length);
  return (
    <>
      <header class="row"><h2><bdi>{node.title}</bdi></h2><button type="button" onClick={close}>Back to the start form</button></header>
      <p class="soft">{kindWord(node.kind)}</p>
      <dl class="values">
        {node.facts.map(([name, text], index) => <div key={index}><dt>{name}</dt><dd><bdi>{text}</bdi></dd></div>)}
        {edges.flatMap(({ sets }) => sets).map((text) => <div key={text}><dt>then</dt><dd><bdi>{text}</bdi></dd></div>)}
        {numbers && numbers.here > 0 && <Runs name="there now" number={numbers.here} fields={{ workflow, status: "RUNNING", step: node.title }} />}
        {numbers && numbers.stopped > 0 && <Runs name="stopped" number={numbers.stopped} fields={{ workflow, status: "HALTED" }} />}
        {numbers && numbers.errors > 0 && <Runs name={`failed in ${days} days`} number={numbers.errors} fields={{ workflow, status: "ERROR", step: node.title }} />}
        {numbers && numbers.exceptions > 0 && <Runs name={`exceptions in ${days} days`} number={numbers.exceptions} fields={{ workflow, status: "EXCEPTION", step: node.title }} />}
        {numbers?.median != null && <div><dt>takes</dt><dd>{duration(numbers.median)} (median), {Math.round(100 * numbers.share)} % of the time of all steps</dd></div>}
        {node.handlers.map(({ thread, of }) => <div key={thread}><dt>if {of}</dt><dd><bdi>{thread}</bdi></dd></div>)}
      </dl>
      {node.kind === "task" && <p><a href={to("tasks", { name: node.title })}>Queue and workers</a></p>}
    </>
  );
}

function Runs({ name, number, fields }: { name: string; number: number; fields: Record<string, string> }) {
  return <div><dt>{name}</dt><dd><a href={to("runs", fields)}>{count(number, "run")}</a></dd></div>;
}

function VariablesTable({ thread, title }: { thread: ThreadSpec; title: string }) {
  if (!thread.variables.length) return null;
  return (
    <Section title={title}>
      <table aria-label={`Variables of ${thread.title}`}>
        <thead><tr><th>Name</th><th>Type</th><th>Use</th></tr></thead>
        <tbody>
          {thread.variables.map((one) => (
            <tr key={one.name}>
              <td><bdi>{one.name}</bdi></td>
              <td class="type">{one.type}</td>
              <td class="soft">{[one.isRequired && "required", one.isSearchable && "searchable", one.isMasked && "hidden", one.isInherited && "of the parent"].filter(Boolean).join(", ")}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </Section>
  );
}
