// The start page "Now": current failures, queues without workers, and waiting runs.

import { to } from "../address";
import { HistoryChart, useHistory } from "../chart";
import { useFoldedLines } from "../folding";
import { Icon } from "../icons";
import { Ago, Blank, RunName, Section, Took, Trouble } from "../parts";
import { IfPermitted } from "../permitted";
import { RunRows, sentence } from "../rows";
import { useListView } from "../steady";
import { FirstSteps } from "./first";
import { FailedHandlersCard } from "./handlers";
import { Causes, incidentSentence } from "./incidents";
import type { Incident, Now, Queue, Repair, Row } from "../shapes";
import { progress, subject } from "./repair";
import { Outages, retryingCalls } from "./retries";
import { AdviceList } from "./servers";
import { PauseButton } from "./tasks";
import { clock, count, zone } from "../text";

export function NowPage() {
  const { data, newest, error } = useListView<Now>("now", {}, 10);
  const chart = useHistory();
  const history = chart.data;
  const recent = useFoldedLines(data?.recent ?? [], [], { isNewest: true, isSearch: false });
  zone.use();
  if (!data) return <Blank error={error} />;
  const latest = newest ?? data;
  if (latest.hasStopped || data.hasStopped) {
    return <><h1>Work has stopped</h1><Section title="Servers that need attention" aside={<a href={to("servers")}>All servers</a>}><AdviceList of={latest.servers} /></Section></>;
  }
  const [failures, known] = [data.failures, data.known].map((causes) => causes.filter(({ outage }) => outage === null)) as [Incident[], Incident[]];
  // Rows keep their place under the pointer, but the headline is always up to date.
  const { headline, others, isWell } = summary(latest);
  const isPartial = data.leftOut > 0;
  return (
    <>
      <header class="row">
        <div class="headline">
          <h1>{isWell && <Icon name="good" />}<bdi>{headline}</bdi></h1>
          {others.length > 0 && <p class="soft">{others.join(" · ")}</p>}
        </div>
        <a class="button" href={to("notifications")}><Icon name="bell" />Notify me</a>
      </header>
      <Trouble error={error} />
      {data.recent.length > 0 && <HistoryChart of={chart} isWell={isWell} />}
      {data.servers.length > 0 && (
        <Section title="Servers that need attention" aside={<a href={to("servers")}>All servers</a>}><AdviceList of={data.servers} /></Section>
      )}
      {data.repairs.length > 0 && (
        <Section title="Repairs in progress" aside={<a href={to("repair")}>All repairs</a>}>
          <ul class="waits">{data.repairs.map((repair) => <RepairRow key={repair.id} repair={repair} />)}</ul>
        </Section>
      )}
      <Outages of={data.failing} failures={[...data.failures, ...data.known]} />
      {failures.length > 0 && (
        <Section title="What failed" aside={<span class="soft">last {data.days} days, current causes first</span>}>
          <Causes history={history} of={failures} isPartial={isPartial} hasCards />
        </Section>
      )}
      {data.failed + data.failedEarlier > 0 && (
        <p class="soft">
          <a href={to("runs", { status: "ERROR" })}>{data.failedEarlier ? "Up to " : ""}{count(data.failed + data.failedEarlier, "run waits", "runs wait")} for a rescue</a>
          {data.failedEarlier > 0 && `, ${data.failedEarlier} of them for more than ${data.days} days`}. The retention spares such a run until you rescue, cancel or acknowledge it.
        </p>
      )}
      {data.handlers.length > 0 && (
        <Section title="Failed handlers of events" aside={<span class="soft">their runs have not failed</span>}>
          <ul class="cards">{data.handlers.map((one) => <FailedHandlersCard key={`${one.workflow} ${one.event} ${one.isHeld}`} of={one} />)}</ul>
        </Section>
      )}
      {data.queues.length > 0 && (
        <Section title="Queues without a worker">
          <ul class="cards">{data.queues.map((queue) => <AbandonedQueue key={queue.name} queue={queue} />)}</ul>
        </Section>
      )}
      {data.paused.length > 0 && (
        <Section title="Paused tasks">
          <ul class="cards">{data.paused.map((queue) => <PausedQueue key={queue.name} queue={queue} />)}</ul>
        </Section>
      )}
      {known.length > 0 && (
        <Section title="Known failures" aside={<span class="soft">acknowledged, so they are not counted above, and the retention applies to the runs that had failed by then</span>}>
          <Causes history={history} of={known} isPartial={isPartial} />
        </Section>
      )}
      {data.exceptions.length > 0 && (
        <Section title="Ended by an exception" aside={<span class="soft">raised on purpose by the workflow</span>}>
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
        <Section title="Latest runs" aside={<a href={to("runs")}>All runs</a>}><RunRows lines={recent} label="Latest runs" /></Section>
      ) : <FirstSteps />}
    </>
  );
}

/** Returns the most important problem as a sentence, and the other ones in a few words each. */
function summary(data: Now): { headline: string; others: string[]; isWell?: boolean } {
  const [main] = data.failures;
  const [queue] = [...data.queues].sort((one, other) => other.waiting - one.waiting);
  const upTo = data.leftOut > 0 ? "up to " : "";
  const parents = data.failures.flatMap((one) => one.parents).reduce((sum, one) => sum + one.count, 0);
  const besides = parents ? `, not counting ${count(parents, "parent run")} that failed as a result` : "";
  const failures = data.failed > 0 ? `${upTo}${count(data.failed, "failure")} in the last ${data.days} days${besides}` : "";
  const queues = queue ? `${count(data.queues.length, "queue")} without a worker` : "";
  const servers = data.servers.length ? "servers need attention" : "";
  const events = data.handlers.reduce((sum, one) => sum + one.count, 0);
  const handlers = events ? `${count(events, "event")} not handled` : "";
  const rest = (...parts: (string | false)[]) => parts.filter((part) => part !== false && part !== "") as string[];
  const outages = data.failing.filter(({ acknowledged }) => !acknowledged);
  const [outage] = outages;
  const failing = outage ? count(outages.flatMap(({ tasks }) => tasks).length, "task keeps failing", "tasks keep failing") : "";
  if (outage && outage.calls > Math.max(main?.isCurrent ? main.count : 0, queue?.waiting ?? 0)) {
    const others = rest(retryingCalls(outage), outages.length > 1 && failing, failures, queues, handlers, servers);
    const titles = outage.tasks.map(({ title }) => title);
    return { headline: `${titles.join(" and ")} ${titles.length > 1 ? "have" : "has"} been failing since ${clock(outage.first)}`, others };
  }
  if (main?.isCurrent && main.count >= (queue?.waiting ?? 0)) {
    const causes = (data.failures.length > 1 || parents > 0) && failures;
    return { headline: incidentSentence(main, data), others: rest(causes, failing, queues, handlers, servers) };
  }
  if (queue) {
    const headline = queue.declineReason
      ? `No worker fits some tasks of ${queue.title}`
      : `${count(queue.waiting, "task is", "tasks are")} waiting for ${queue.title}, which has no worker`;
    return { headline, others: rest(failures, failing, data.queues.length > 1 && queues, handlers, servers) };
  }
  const [handler] = data.handlers;
  if (handler) {
    const headline = `The handler of ${handler.event} in ${handler.workflow} has failed`;
    return { headline, others: rest(handlers, failures, servers) };
  }
  if (servers) return { headline: "Servers need attention", others: rest(failures) };
  const [paused, ...otherPaused] = data.paused;
  if (paused) return { headline: otherPaused.length ? `${data.paused.length} tasks are paused` : `${paused.title} is paused`, others: rest(failures) };
  if (failures) return { headline: data.leftOut ? "Examining failed runs" : "No new failure in the last hour", others: [failures] };
  const continued = data.known.find(({ hasFailedSince }) => hasFailedSince);
  if (continued) {
    const headline = `Runs of ${continued.workflow} have failed since the acknowledgement`;
    return { headline, others: [`the last one at ${clock(continued.last)}`, "they wait for a rescue"] };
  }
  if (data.failedEarlier) return { headline: `No failure in the last ${data.days} days`, others: [] };
  if (data.failing.length) return { headline: "No new problem", others: ["an acknowledged outage continues"] };
  if (data.needsPerson) return { headline: data.halted.length ? "Stopped runs wait to be resumed" : "A repair waits for you", others: [] };
  const [retried, ...otherRetried] = data.retrying;
  if (retried) {
    const headline = otherRetried.length ? `${data.retrying.length} tasks are being retried` : `${retried} is being retried`;
    return { headline, others: rest(otherRetried.length > 0 && data.retrying.join(", "), "attempts have failed, and the server repeats them") };
  }
  return data.gaps ? { headline: "No problem found so far", others: [] } : { headline: "Everything is fine", others: [], isWell: true };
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
      <p class="number">{queue.waiting.toLocaleString("en")}</p>
      <div>
        <h3><a href={to("tasks", { name: queue.name })} data-row><bdi>{queue.title}</bdi></a></h3>
        <p>
          {count(queue.waiting, "task is waiting", "tasks are waiting")}
          {queue.oldest !== null && <>, the oldest for <Took from={queue.oldest} to={null} /></>}.{" "}
          {queue.declineReason ? <>A worker has declined it: <bdi>{queue.declineReason}</bdi></> : "No worker takes them."}
        </p>
      </div>
    </li>
  );
}

function PausedQueue({ queue }: { queue: Queue }) {
  return (
    <li class="card">
      <p class="number">{queue.waiting.toLocaleString("en")}</p>
      <div>
        <h3><a href={to("tasks", { name: queue.name })} data-row><bdi>{queue.title}</bdi></a></h3>
        <p>{count(queue.waiting, "task is waiting", "tasks are waiting")}{queue.oldest !== null && <>, the oldest for <Took from={queue.oldest} to={null} /></>}.</p>
      </div>
      <p class="links"><IfPermitted to="queue"><PauseButton task={queue.name} isPaused /></IfPermitted></p>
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
