// Tasks that keep failing while their runs retry them, and the button that ends a backoff.

import { useState } from "preact/hooks";
import { to } from "../address";
import { Action, Ago, Moment, runTitle, Section } from "../parts";
import { write } from "../server";
import type { FailingTask } from "../shapes";
import { count } from "../text";

/** Ends backoffs, which may take several requests, and shows how many it has ended. */
export function RetryNow({ rpc, request, ...question }: { rpc: string; request: object; ask?: string }) {
  const [progress, setProgress] = useState("");
  const retry = async () => {
    let total = 0;
    let bookmark: string | undefined;
    do {
      const response = await write<{ retried?: string; bookmark?: string }>(rpc, { ...request, bookmark });
      total += Number(response.retried ?? 0);
      bookmark = response.bookmark;
      setProgress(total ? `Queued ${count(total, "attempt")}${bookmark ? " so far" : ""}.` : "No call is in a backoff.");
    } while (bookmark);
  };
  return <span><Action isMain act={retry} {...question}>Retry now</Action> <span role="status">{progress}</span></span>;
}

export function RetryTaskNow({ task }: { task: string }) {
  return <RetryNow rpc="RetryTaskNow" request={{ task }} ask={`Retry all waiting calls of ${task}? Each uses one of its retries.`} />;
}

export function retryingCalls({ calls, hasMore }: FailingTask): string {
  return `${hasMore ? "at least " : ""}${count(calls, "call needs", "calls need")} another attempt`;
}

export function FailingTasks({ of }: { of: FailingTask[] }) {
  if (!of.length) return null;
  return (
    <Section title="Tasks that keep failing" aside={<span class="soft">their runs are still open</span>}>
      <ul class="cards">{of.map((task) => <FailingTaskCard key={task.name} task={task} />)}</ul>
    </Section>
  );
}

function FailingTaskCard({ task }: { task: FailingTask }) {
  return (
    <li class="card bad">
      <p class="number">{task.calls.toLocaleString("en")}{task.hasMore && "+"}</p>
      <div>
        <h3>
          <a href={to("tasks", { name: task.name })} data-row><bdi>{task.title}</bdi></a> in {task.workflows.map((workflow, index) => (
            <span key={workflow}>{index > 0 && ", "}<a href={to("runs", { workflow, status: "RUNNING" })}><bdi>{workflow}</bdi></a></span>
          ))}
        </h3>
        <p class="error"><bdi>{task.text}</bdi></p>
        <p class="soft">Began <Moment at={task.first} />, <Ago at={task.first} /> · {task.attempts > 1 && "up to "}{count(task.attempts, "failed attempt")} per call</p>
        <p class="examples">
          {task.runs.length > 1 ? "Runs such as" : task.runs.length > 0 && "Run"} {task.runs.map(({ id, about }, index) => (
            <span key={id}>{index > 0 && ", "}<a href={to("run", { id })}><bdi>{runTitle(id, about)}</bdi></a></span>
          ))}
        </p>
        {task.hasRetries ? <div class="actions"><RetryTaskNow task={task.name} /></div> : <p class="soft">The workflows have caught the error, and decide when to try again.</p>}
      </div>
    </li>
  );
}
