// Tasks that keep failing while their runs retry them, and the button that ends a backoff.

import { useState } from "preact/hooks";
import { to } from "../address";
import { Action, Ago, Moment, runTitle, Section } from "../parts";
import { IfPermitted } from "../permitted";
import { write } from "../server";
import type { Incident, Outage } from "../shapes";
import { count } from "../text";
import { acknowledge, filterOf } from "./incidents";

/** Ends backoffs, which may take several calls for each request, and shows how many it has ended. */
export function RetryNow({ rpc, requests, ...question }: { rpc: string; requests: object[]; ask?: string }) {
  const [progress, setProgress] = useState("");
  const retry = async () => {
    let total = 0;
    for (const request of requests) {
      let bookmark: string | undefined;
      do {
        const response = await write<{ retried?: string; bookmark?: string }>(rpc, { ...request, bookmark });
        total += Number(response.retried ?? 0);
        bookmark = response.bookmark;
        setProgress(total ? `Queued ${count(total, "attempt")}${bookmark ? " so far" : ""}.` : "No call is in a backoff.");
      } while (bookmark);
    }
  };
  return <span><Action isMain act={retry} {...question}>Retry now</Action> <span role="status">{progress}</span></span>;
}

export function RetryTasksNow({ tasks }: { tasks: string[] }) {
  return <RetryNow rpc="RetryTaskNow" requests={tasks.map((task) => ({ task }))} ask={`Retry all waiting calls of ${tasks.join(" and ")}? Each uses one of its retries.`} />;
}

export function retryingCalls({ calls, hasMore }: Outage): string {
  return `${hasMore ? "at least " : ""}${count(calls, "call needs", "calls need")} another attempt`;
}

/** `failures` are the causes of failed runs. Those of an outage are part of its card. */
export function Outages({ of, failures = [] }: { of: Outage[]; failures?: Incident[] }) {
  if (!of.length) return null;
  return (
    <Section title="Tasks that keep failing" aside={<span class="soft">their runs are still open</span>}>
      <ul class="cards">{of.map((one, index) => <OutageCard key={one.tasks[0]!.name} of={one} failures={failures.filter(({ outage }) => outage === index)} />)}</ul>
    </Section>
  );
}

function OutageCard({ of: outage, failures }: { of: Outage; failures: Incident[] }) {
  const acknowledged = failures.every((one) => one.acknowledged) && outage.acknowledged;
  const mark = async () => {
    const withdraw = Boolean(acknowledged);
    for (const { name, cause } of outage.tasks) await write("AcknowledgeCause", { status: "RUNNING", step: name, cause, withdraw });
    for (const one of failures) await acknowledge(one, withdraw);
  };
  return (
    <li class={acknowledged ? "card" : "card bad"}>
      <p class="number">{outage.calls.toLocaleString("en")}{outage.hasMore && "+"}</p>
      <div>
        <h3>
          {outage.tasks.map(({ name, title }, index) => <span key={name}>{index > 0 && " and "}<a href={to("tasks", { name })} data-row><bdi>{title}</bdi></a></span>)}
          {" "}in {outage.workflows.map((workflow, index) => (
            <span key={workflow}>{index > 0 && ", "}<a href={to("runs", { workflow, status: "RUNNING" })}><bdi>{workflow}</bdi></a></span>
          ))}
        </h3>
        <p class="error"><bdi>{outage.text}</bdi></p>
        <p class="soft">
          Began <Moment at={outage.first} />, <Ago at={outage.first} /> · {outage.attempts > 1 && "up to "}{count(outage.attempts, "failed attempt")} per call
          {acknowledged && <> · acknowledged by <bdi>{acknowledged.by}</bdi> <Ago at={acknowledged.at} /></>}
        </p>
        <p class="examples">
          {outage.runs.length > 1 ? "Runs such as" : outage.runs.length > 0 && "Run"} {outage.runs.map(({ id, about }, index) => (
            <span key={id}>{index > 0 && ", "}<a href={to("run", { id })}><bdi>{runTitle(id, about)}</bdi></a></span>
          ))}
        </p>
        {failures.map((one) => (
          <p key={one.causeId}>
            <a href={to("runs", filterOf(one))}>{count(one.count, "run")} of <bdi>{one.workflow}</bdi></a> had no retry of <bdi>{one.step}</bdi> left, and failed.{" "}
            <IfPermitted to="repair"><a class="button" href={to("repair", filterOf(one))}>Repair them</a></IfPermitted>
          </p>
        ))}
        {!outage.retried.length && <p class="soft">The workflows have caught the error, and decide when to try again.</p>}
        <div class="actions">
          {outage.retried.length > 0 && <IfPermitted to="queue"><RetryTasksNow tasks={outage.retried} /></IfPermitted>}
          <IfPermitted to="operate"><Action act={mark}>{acknowledged ? "Undo" : "Acknowledge"}</Action></IfPermitted>
        </div>
      </div>
    </li>
  );
}
