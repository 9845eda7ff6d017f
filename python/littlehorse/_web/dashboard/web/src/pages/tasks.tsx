// The page "Tasks and workers": task queues, the workers that poll them, and the limits that let tasks wait.

import { useState } from "preact/hooks";
import { change, to } from "../address";
import { Action, Ago, Blank, Section, Trouble } from "../parts";
import { IfPermitted } from "../permitted";
import { write } from "../server";
import { useListView } from "../steady";
import type { Outage, Queue } from "../shapes";
import { count, duration } from "../text";
import { ApplicationFilter } from "./applications";
import { Outages, RetryTasksNow } from "./retries";

interface Task {
  name: string; description: string; created: number; inputs: { name: string; type: string }[]; workflows: string[]; hasRetries: boolean;
}
/** Attempts of the last hour, with their average waiting and execution times. */
interface RecentResults { done: number; failed: number; waited: number | null; worked: number | null }
type QueueWithResults = Queue & { application: string; lately: RecentResults; isPaused: boolean; heldBy: { limit: string; tasks: number }[] };
/** Tasks or runs that count for a limit, or for one of its values. */
interface LimitUse { running: number; started: number; waiting: number }
interface Limit extends LimitUse { name: string; task: string; workflow: string; by: string; runningMax: number | null; startsMax: string }
type ValueUse = LimitUse & { value: string };
interface Tasks { queues: QueueWithResults[]; failing: Outage[]; task: Task | null; limits: Limit[]; values: ValueUse[] }

export function TasksPage({ fields }: { fields: URLSearchParams }) {
  const name = fields.get("name") ?? undefined;
  const limit = fields.get("limit") ?? undefined;
  const { data, error } = useListView<Tasks>("tasks", { name, limit }, 5);
  if (!data) return <Blank error={error} />;
  const isAbandoned = (queue: QueueWithResults) => queue.isUnserved && !queue.isPaused;
  const application = fields.get("application") ?? "";
  const owned = data.queues.filter((queue) => !application || queue.application === application);
  const queues = owned.sort((one, other) => Number(isAbandoned(other)) - Number(isAbandoned(one)) || other.waiting - one.waiting || Number(one.isOfWorkflow) - Number(other.isOfWorkflow));
  const chosen = data.queues.find((queue) => queue.name === name);
  const chosenLimit = data.limits.find((one) => one.name === limit);
  const failing = data.failing.filter(({ tasks }) => tasks.some((task) => (name ? task.name === name : owned.some((queue) => queue.name === task.name))));
  return (
    <>
      <h1>Tasks and workers</h1>
      <Trouble error={error} />
      {(application || data.queues.some((queue) => queue.application)) && (
        <div class="filters"><ApplicationFilter of={data.queues} chosen={application} choose={(chosen) => change({ application: chosen })} /></div>
      )}
      {!queues.length && <p class="empty">No task is registered yet. A worker registers its tasks when it starts.</p>}
      <Outages of={failing} />
      {data.task && chosen && <One key={name} task={data.task} queue={chosen} isFailing={failing.length > 0} />}
      {queues.length > 0 && (
        <table aria-label="Tasks">
          <thead><tr><th>Task</th><th class="end">Waiting</th><th class="end spare">Oldest</th><th class="end spare">Done in the last hour</th><th class="end">Failed attempts</th><th>Workers</th></tr></thead>
          <tbody>
            {queues.map((queue) => (
              <tr key={queue.name} class={queue.name === name ? "chosen" : ""}>
                <td><div class="run-title"><a class="run" href={to("tasks", { name: queue.name, application: application || undefined })} data-row><bdi class="name">{queue.title}</bdi></a>{queue.isPaused && <> <span class="status wait">paused</span></>}</div>
                  {queue.heldBy.map(({ limit, tasks }) => <div key={limit} class="soft">{tasks.toLocaleString("en")} behind the limit <a href={to("tasks", { limit })}><bdi>{limit}</bdi></a></div>)}
                </td>
                <td class="end">{queue.waiting.toLocaleString("en")}</td>
                <td class="end spare">{queue.oldest !== null && <Ago at={queue.oldest} />}</td>
                <td class="end spare">{queue.isOfWorkflow ? <span class="soft" title="A worker continues a run many times, so see the list of runs.">–</span> : queue.lately.done.toLocaleString("en")}</td>
                <td class={queue.lately.failed ? "end bad" : "end soft"}>{queue.lately.failed ? share(queue.lately) : 0}</td>
                <td>{queue.workers.length && !isAbandoned(queue) ? count(queue.workers.length, "worker") : <span class={isAbandoned(queue) ? "status bad" : "soft"}>no worker</span>}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {queues.some((queue) => queue.workers.length) && <p class="soft">If no task waits for it, a worker that has stopped is counted for up to 90 seconds.</p>}
      {data.limits.length > 0 && <Limits limits={data.limits} chosen={limit} />}
      {chosenLimit && <Values limit={chosenLimit} values={data.values} />}
    </>
  );
}

/** Lists all limits, the longest queue first. */
function Limits({ limits, chosen }: { limits: Limit[]; chosen: string | undefined }) {
  return (
    <Section title="Limits" aside={<span class="soft">admitted work is running or waiting for a worker</span>}>
      <table class="limits" aria-label="Limits">
        <thead><tr><th>Limit</th><th>Applies to</th><th class="end">Admitted</th><th class="end spare">Started in the period</th><th class="end">Waiting</th></tr></thead>
        <tbody>
          {limits.map((limit) => (
            <tr key={limit.name} class={limit.name === chosen ? "chosen" : ""}>
              <td><a class="run" href={to("tasks", { limit: limit.name })} data-row><bdi class="name">{limit.name}</bdi></a></td>
              <td>{limit.task ? <>task <bdi>{limit.task}</bdi></> : <>workflow <bdi>{limit.workflow}</bdi></>}{limit.by && <span class="soft"> by <bdi>{limit.by}</bdi></span>}</td>
              <td class="end">{used(limit.running, limit, limit.runningMax)}</td>
              <td class="end spare">{limit.startsMax ? used(limit.started, limit, limit.startsMax) : "–"}</td>
              <td class="end">{limit.waiting.toLocaleString("en")}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </Section>
  );
}

/** Formats a number with its maximum, which each value has for itself if the limit names an input. */
function used(count: number, { by }: Limit, max: number | string | null) {
  return <>{count.toLocaleString("en")}{max !== null && <span class="soft"> {by ? "at most" : "of"} {max.toLocaleString("en")}{by && " each"}</span>}</>;
}

/** Lists what runs and waits for each value of a limit, such as each customer. */
function Values({ limit, values }: { limit: Limit; values: ValueUse[] }) {
  const title = limit.by ? `${limit.name} by ${limit.by}` : limit.name;
  return (
    <Section title={title} aside={<a href={to("tasks")}>Close</a>}>
      {!values.length && <p class="soft">Nothing is running or waiting.</p>}
      {values.length > 0 && (
        <table aria-label={title}>
          <thead><tr><th>{limit.by || "All"}</th><th class="end">Admitted</th>{limit.startsMax && <th class="end">Started in the period</th>}<th class="end">Waiting</th></tr></thead>
          <tbody>
            {values.map((row) => (
              <tr key={row.value}>
                <td>{limit.by ? <bdi>{row.value || "(empty)"}</bdi> : "together"}</td>
                <td class="end">{row.running.toLocaleString("en")}</td>
                {limit.startsMax && <td class="end">{row.started.toLocaleString("en")}</td>}
                <td class="end">{row.waiting.toLocaleString("en")}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </Section>
  );
}

/** Formats the number of failed attempts and their share of all attempts of the last hour. */
function share({ done, failed }: RecentResults): string {
  return `${failed.toLocaleString("en")} (${Math.max(1, Math.round((100 * failed) / (done + failed)))} %)`;
}

export function PauseButton({ task, isPaused }: { task: string; isPaused: boolean }) {
  return <Action act={() => write(isPaused ? "ResumeTask" : "PauseTask", { task })}>{isPaused ? "Resume" : "Pause"}</Action>;
}

/** Cancels the waiting jobs, which may take several requests, and shows how many it has cancelled. */
function PurgeButton({ task }: { task: string }) {
  const [progress, setProgress] = useState("");
  const purge = async () => {
    let total = 0;
    let bookmark: string | undefined;
    do {
      const response = await write<{ cancelled?: string; bookmark?: string }>("PurgeTask", { task, bookmark });
      total += Number(response.cancelled ?? 0);
      bookmark = response.bookmark;
      setProgress(`Cancelled ${count(total, "job")}${bookmark ? " so far" : ""}.`);
    } while (bookmark);
  };
  return <><Action act={purge} ask={`Cancel all waiting jobs of ${task}? Calls from workflows stay.`}>Purge</Action> <span role="status">{progress}</span></>;
}

function One({ task, queue, isFailing }: { task: Task; queue: QueueWithResults; isFailing: boolean }) {
  const { done, failed, waited, worked } = queue.lately;
  return (
    <Section title={queue.title} aside={<a href={to("tasks")}>Close</a>}>
      <div class="card">
        <div>
          {queue.isPaused && <p><span class="status wait">paused</span> No worker gets this task until you resume it.</p>}
          {task.description && <p><bdi>{task.description}</bdi></p>}
          {queue.application && <p>Belongs to the application {queue.application}.</p>}
          <p>Takes {task.inputs.length ? task.inputs.map(({ name, type }) => `${name}: ${type}`).join(", ") : "nothing"}.</p>
          <p>Used by {task.workflows.length ? task.workflows.map((name, index) => (
            <span key={name}>{index > 0 && ", "}<a href={to("workflow", { name })}><bdi>{name}</bdi></a></span>
          )) : "no workflow"}.</p>
          {done + failed > 0 && (
            <p>{count(done + failed, "attempt")} in the last hour{failed > 0 && <>, of which <span class="bad">{failed.toLocaleString("en")} failed</span></>}.
              On average, an attempt waits {duration(waited ?? 0)} for a worker and takes {duration(worked ?? 0)}.</p>
          )}
          {queue.declineReason && <p class="bad">A worker has declined the oldest task: <bdi>{queue.declineReason}</bdi></p>}
          {queue.isUnserved && !queue.declineReason && queue.workers.length > 0 && <p class="bad">These workers take none of its tasks. They have stopped, or cannot execute them now.</p>}
          {queue.workers.length
            ? <ul class="plain-list">{queue.workers.map((worker) => <li key={worker.id}><bdi>{worker.id}</bdi> <span class="soft">last seen <Ago at={worker.heardOf} /></span></li>)}</ul>
            : <p class={queue.waiting ? "bad" : "soft"}>No worker is polling this queue. Its tasks wait until you start one.</p>}
          <p><IfPermitted to="queue">{task.hasRetries && !isFailing && <RetryTasksNow tasks={[task.name]} />} <PauseButton task={task.name} isPaused={queue.isPaused} /> {task.workflows.includes(`task-${task.name}`) && <PurgeButton task={task.name} />}</IfPermitted></p>
        </div>
      </div>
    </Section>
  );
}
