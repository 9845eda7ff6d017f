// The pages of workflows: the list, and for each workflow its diagram, start form and schedules.

import { useRef, useState } from "preact/hooks";
import { change, go, to } from "../address";
import { HistoryChart, useHistory } from "../chart";
import { Diagram } from "../diagram/diagram";
import { type Box, type Figures, isPoint, kindWord } from "../diagram/shapes";
import { assigneesOf, DEFAULT_HOURS, figuresOf, Findings, Legend, Period, waitText } from "../diagram/statistics";
import { Start } from "../forms/start";
import { Blank, Moment, Section, Trouble, Until } from "../parts";
import { type Schedule, Schedules } from "../forms/schedules";
import { useView } from "../server";
import { type LineMark, lineKey, Source } from "../source";
import { useListView } from "../steady";
import type { Node, StepStatistics, ThreadSpec, Workflow } from "../shapes";
import { count, duration, withoutAgentState } from "../text";
import { ApplicationFilter } from "./applications";

interface WorkflowSummary { name: string; application: string; version: string; versions: number; created: number; running: number | null; failed: number | null }
interface Change { sign: "+" | "-"; text: string }
interface VersionUse { version: string; open: number; failed: number; schedules: string[]; tasks: { name: string; title: string; workers: number | null }[] }
interface One { application: string; deployedBy: string; inUse: VersionUse[]; workflow: Workflow; versions: string[]; before: string | null; changes: Change[]; schedules: Schedule[] }

// A shorter list needs no filter.
const FILTERED_MIN = 20;

export function WorkflowsPage({ fields }: { fields: URLSearchParams }) {
  const { data, error } = useListView<{ days: number; workflows: WorkflowSummary[]; schedules: Schedule[]; hasMoreSchedules: boolean }>("workflows", {}, 10);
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
                <td class="end">{one.running ? <a class="plain" href={to("runs", { workflow: one.name, status: "RUNNING" })}>{one.running.toLocaleString("en")}</a> : <span class="soft">{one.running}</span>}</td>
                <td class="end">{one.failed ? <a class="plain bad" href={to("workflow", { name: one.name })}>{one.failed.toLocaleString("en")}</a> : <span class="soft">{one.failed}</span>}</td>
                <td class="end spare"><a href={to("runs", { workflow: one.name })}>Show runs</a></td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {schedules.length > 0 && (
        <Section title="Upcoming scheduled runs" aside={data.hasMoreSchedules && <span class="soft">only the next {data.schedules.length}; the page of a workflow has all of its schedules</span>}>
          <ul class="waits">
            {schedules.map((one) => (
              <li key={one.id}>
                <a class="run" href={to("workflow", { name: one.workflow })} data-row><bdi class="name">{one.workflow}</bdi><bdi class="soft id">{one.id}</bdi></a>
                <span class="short soft" title={one.cron}>{one.words || <code>{one.cron}</code>} ({one.zone})</span>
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
  const hours = fields.get("hours") ?? DEFAULT_HOURS;
  const { data: many } = useView<StepStatistics>("steps", { name, version: fields.get("version") ?? undefined, hours }, 10);
  const chart = useHistory(name);
  const history = chart.data;
  const [step, choose] = useState<Pick<Box, "node" | "card">>({});
  const start = useRef<HTMLDivElement>(null);
  if (!data) return <Blank error={error} />;
  const { workflow } = data;
  const thread = workflow.threads.find((one) => one.name === fields.get("thread")) ?? workflow.threads[0]!;
  const view = fields.get("view") ?? "diagram";
  const tab = (name: string, text: string) => <button type="button" aria-pressed={view === name} onClick={() => change({ view: name })}>{text}</button>;
  const isOwn = (box: Partial<Box>) => box.workflow === name;
  const figures = (box: Partial<Box>) => (many && isOwn(box) ? figuresOf(many, box) : {});
  const chosen = thread.nodes.find((one) => one.name === step.node);
  // A visitor who has come with the inputs of a run finds the form first.
  const like = fields.get("like") ?? "";
  const startForm = (
    <div class="start-run" ref={start} tabIndex={-1}>
      <Start schedules={data.schedules} key={`${name} ${workflow.version}`} workflow={workflow} isLatest={workflow.version === data.versions[0]} like={like} />
    </div>
  );
  const select = (box: Box) => {
    if (!box.node) return;
    if (!isOwn(box)) return go("workflow", { name: box.workflow });
    choose(box);
    change({ thread: box.thread });
  };
  const marks = new Map<string, LineMark>(workflow.threads.flatMap(({ name: of, nodes }) => nodes.filter((one) => !isPoint(one)).flatMap((one) => one.lines.slice(-1).map((line) => [
    lineKey(line), { tone: "", note: "", isCurrent: false, isChosen: one.name === step.node, choose: () => { choose({ node: one.name }); change({ thread: of }); } },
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
        {!workflow.parent && !like && <button type="button" onClick={() => { start.current!.scrollIntoView(); start.current!.focus(); }}>New run</button>}
      </header>
      <Trouble error={error} />
      {like && startForm}
      <div class="findings">{many && <Findings workflow={workflow} many={many} />}</div>
      <section class={chosen ? "history drawn" : "history alone"} aria-label="Diagram">
        <div class="course">
          <header class="row">
            {workflow.source.length > 0 && <div class="tabs" role="group" aria-label="Shown as">{tab("diagram", "Diagram")}{tab("source", "Source")}</div>}
            <Period hours={hours} />
          </header>
          {view === "source" ? <Source functions={workflow.source} marks={marks} />
            : <Diagram key={`${name} ${workflow.version}`} of={{ name, version: workflow.version }} seconds={60} label={`Diagram of ${name}`} figures={figures}
                isChosen={(box) => isOwn(box) && box.thread === thread.name && box.node === step.node && (!step.card || box.card === step.card)} isExplicit={Boolean(chosen)} choose={select} />}
          {many && many.steps.length > 0 && view !== "source" && <Legend many={many} />}
        </div>
        {chosen && (
          <div class="panel following">
            <Plan workflow={name} node={chosen} days={many?.days ?? 0} figures={figures({ ...step, workflow: name, thread: thread.name })} close={() => choose({})} />
          </div>
        )}
      </section>
      {(many?.steps.length || history?.completed.some(Boolean) || history?.failed.some(Boolean)) && <HistoryChart of={chart} workflow={name} />}
      {!like && startForm}
      {workflow.threads.map((one, index) => <VariablesTable key={one.name} thread={one} title={index ? `Variables of ${one.title}` : "Variables"} />)}
      {data.changes.length > 0 && <Changes before={data.before!} changes={data.changes} />}
      {data.inUse.some(({ version }) => version !== data.versions[0]) && <VersionsInUse name={name} versions={data.inUse} />}
      <Schedules schedules={data.schedules} />
    </>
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

function Plan({ workflow, node, figures: { numbers, times }, days, close }: {
  workflow: string; node: Node; figures: Figures; days: number; close: () => void;
}) {
  const usual = times ? times.usual : numbers?.median;
  const edges = node.edges.filter(({ when, sets }) => when || sets.length);
  return (
    <>
      <header class="row"><h2><bdi>{node.title}</bdi></h2><button type="button" onClick={close}>Close</button></header>
      <p class="soft">{kindWord(node.kind)}</p>
      <dl class="values">
        {node.facts.map(([name, text], index) => <div key={index}><dt>{name}</dt><dd><bdi>{text}</bdi></dd></div>)}
        {edges.flatMap(({ sets }) => sets).map((text) => <div key={text}><dt>then</dt><dd><bdi>{text}</bdi></dd></div>)}
        {numbers && numbers.here > 0 && <Runs name="there now" number={numbers.here} fields={{ workflow, status: "RUNNING", step: node.title }} />}
        {times && times.assignees.length > 0 && <div><dt>waiting for</dt><dd><bdi>{assigneesOf(times)}</bdi></dd></div>}
        {times?.usualSince && <div><dt>waiting</dt><dd>{waitText(times)}</dd></div>}
        {numbers && numbers.stopped > 0 && <Runs name="stopped" number={numbers.stopped} fields={{ workflow, status: "HALTED" }} />}
        {numbers && numbers.errors > 0 && <Runs name={`failed in ${days} days`} number={numbers.errors} fields={{ workflow, status: "ERROR", step: node.title }} />}
        {numbers && numbers.exceptions > 0 && <Runs name={`exceptions in ${days} days`} number={numbers.exceptions} fields={{ workflow, status: "EXCEPTION", step: node.title }} />}
        {usual != null && <div><dt>takes</dt><dd>{duration(usual)} (median{times && ` of ${times.finished}`})</dd></div>}
        {times?.slow != null && <div><dt>slow</dt><dd>{duration(times.slow)} (90th percentile)</dd></div>}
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
          {withoutAgentState(thread.variables).map((one) => (
            <tr key={one.name}>
              <td><bdi>{one.name}</bdi></td>
              <td class="type">{one.annotation}</td>
              <td class="soft">{[one.isRequired && "required", one.isSearchable && "searchable", one.isMasked && "hidden", one.isInherited && "of the parent"].filter(Boolean).join(", ")}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </Section>
  );
}
