// The start page "Now": current failures, queues without workers, and waiting runs.

import { to } from "../address";
import { Began, type History, HistoryChart, useHistory } from "../chart";
import { Action, Ago, Blank, RunName, Section, Took, Trouble } from "../parts";
import { RunRows, sentence } from "../rows";
import { write } from "../server";
import { useListView } from "../steady";
import { FirstSteps } from "./first";
import type { Failures, Now, Queue, Repair, Row } from "../shapes";
import { progress, subject } from "./repair";
import { AdviceList } from "./servers";
import { count } from "../text";

export function NowPage() {
  const { data, error } = useListView<Now>("now", {}, 10);
  const chart = useHistory();
  const history = chart.data;
  if (!data) return <Blank error={error} />;
  const isPartial = data.leftOut > 0;
  return (
    <>
      <header class="row">
        <h1>{headline(data)}</h1>
        <a class="button" href={to("notifications")}>Notify me</a>
      </header>
      <Trouble error={error} />
      {data.recent.length > 0 && <HistoryChart of={chart} />}
      {data.servers.length > 0 && (
        <Section title="Servers that need attention" aside={<a href={to("servers")}>All servers</a>}><AdviceList of={data.servers} /></Section>
      )}
      {data.repairs.length > 0 && (
        <Section title="Repairs in progress" aside={<a href={to("repair")}>All repairs</a>}>
          <ul class="waits">{data.repairs.map((repair) => <RepairRow key={repair.id} repair={repair} />)}</ul>
        </Section>
      )}
      {data.failures.length > 0 && (
        <Section title="What failed" aside={<span class="soft">by cause, of the last {data.days} days; those of the last hour first</span>}>
          <Causes history={history} of={data.failures} isPartial={isPartial} />
        </Section>
      )}
      {data.queues.length > 0 && (
        <Section title="Queues without a worker">
          <ul class="cards">{data.queues.map((queue) => <AbandonedQueue key={queue.name} queue={queue} />)}</ul>
        </Section>
      )}
      {data.known.length > 0 && (
        <Section title="Known failures" aside={<span class="soft">acknowledged, so they are not counted above</span>}>
          <Causes history={history} of={data.known} isPartial={isPartial} />
        </Section>
      )}
      {data.exceptions.length > 0 && (
        <Section title="Ended by an exception" aside={<span class="soft">raised by the workflow on purpose</span>}>
          <Causes history={history} of={data.exceptions} isPartial={isPartial} />
        </Section>
      )}
      {data.halted.length > 0 && (
        <Section title="Stopped runs" aside={<a href={to("runs", { status: "HALTED" })}>All stopped</a>}><Waits rows={data.halted} /></Section>
      )}
      {data.waiting.length > 0 && (
        <Section title="Oldest unfinished runs" aside={<a href={to("runs", { status: "RUNNING" })}>All running</a>}>
          <Waits rows={data.waiting} />
        </Section>
      )}
      {data.recent.length ? (
        <Section title="Latest runs" aside={<a href={to("runs")}>All runs</a>}><RunRows rows={data.recent} label="Latest runs" /></Section>
      ) : <FirstSteps />}
    </>
  );
}

function headline(data: Now): string {
  const parts = [];
  if (data.failed) parts.push(`${data.leftOut && data.known.length ? "Up to " : ""}${count(data.failed, "run")} failed`);
  if (data.queues.length) parts.push(`${count(data.queues.length, "queue has", "queues have")} no worker`);
  if (parts.length) return `${parts.join(", ")}.`;
  if (data.servers.length) return "No run failed, but servers need attention.";
  return data.gaps ? "No problem found so far." : "Everything is fine.";
}

/** `isPartial`: the server has not examined all failures, so a cause may have more and earlier ones. */
function Causes({ of, history, isPartial }: { of: Failures[]; history: History | undefined; isPartial: boolean }) {
  return <ul class="cards">{of.map((group) => <Cause key={`${group.workflow} ${group.step} ${group.failure} ${group.cause}`} group={group} history={history} isPartial={isPartial} />)}</ul>;
}

function Cause({ group, history, isPartial }: { group: Failures; history: History | undefined; isPartial: boolean }) {
  const filter = { workflow: group.workflow, status: group.status, step: group.step, cause: group.cause };
  const acknowledge = () => write("AcknowledgeCause", {
    wf_spec: group.workflow, status: group.status, step: group.step, failure_name: group.failure, cause: group.cause, withdraw: Boolean(group.acknowledged),
  });
  const number = group.count.toLocaleString("en") + (isPartial ? "+" : "");
  return (
    <li class={group.status === "ERROR" && !group.acknowledged ? "card bad" : "card"}>
      <p class="number">{number}</p>
      <div>
        <h3><a href={to("run", { id: group.sample })} data-row><bdi>{group.step}</bdi> in <bdi>{group.workflow}</bdi></a></h3>
        <p class="error"><bdi>{group.text || group.failure}</bdi></p>
        <p class="soft">
          {group.acknowledged && <>acknowledged by <bdi>{group.acknowledged.by}</bdi> <Ago at={group.acknowledged.at} />, </>}
          {isPartial ? <>one <Ago at={group.last} /></> : <Began at={group.first} workflow={group.workflow} history={history} />}
          {group.count > 1 && <>{!isPartial && <>, last <Ago at={group.last} /></>}, <a href={to("runs", filter)}>all {number}</a></>}
        </p>
      </div>
      <p class="links">
        <a class="button" href={to("run", { id: group.sample })}>Open the latest</a>
        {group.count > 1 && group.status === "ERROR" && <a class="button" href={to("repair", filter)}>Repair them</a>}
        {group.status === "ERROR" && <Action act={acknowledge}>{group.acknowledged ? "Undo" : "Acknowledge"}</Action>}
      </p>
    </li>
  );
}

/** A repair in progress, shown so that no second one is started for the same problem. */
function RepairRow({ repair }: { repair: Repair }) {
  return (
    <li>
      <a class="run" href={to("repair", { id: repair.id })} data-row><bdi class="name">{subject(repair)}</bdi></a>
      <span class="short">{progress(repair)}</span>
      <span class="soft"><Ago at={repair.created} /></span>
    </li>
  );
}

function AbandonedQueue({ queue }: { queue: Queue }) {
  return (
    <li class="card bad">
      <p class="number">{queue.waiting}</p>
      <div>
        <h3><a href={to("tasks", { name: queue.name })} data-row><bdi>{queue.title}</bdi></a></h3>
        <p>
          {count(queue.waiting, "task waits", "tasks wait")}
          {queue.oldest !== null && <>, the oldest for <Took from={queue.oldest} to={null} /></>}. No worker polls {queue.waiting === 1 ? "it" : "them"}.
        </p>
      </div>
    </li>
  );
}

function Waits({ rows }: { rows: Row[] }) {
  return (
    <ul class="waits">
      {rows.map((row) => (
        <li key={row.id}>
          <RunName id={row.id} about={row.about} />
          <span class="short">{row.stands && <bdi>{sentence(row.stands)}</bdi>}</span>
          <span class="soft">{row.stands?.since ? <>waiting for <Took from={row.stands.since} to={null} /></> : <>started <Ago at={row.started} /></>}</span>
        </li>
      ))}
    </ul>
  );
}
