// What the inbox says above its tasks: outages, answers that have not arrived, and what became of the last one.

import { useEffect } from "preact/hooks";
import { change, to } from "../address";
import { OFFLINE, useConnection, useView } from "../server";
import { clock, count, zone } from "../text";
import { type Answer, forgetUnchecked, isAccepted, isQueueStored, isRefused, type SentAnswer, useUncheckedAnswers, withdraw } from "./answers";
import type { Task, TaskDetails } from "./shapes";
import { keyOf, subjectOf, TaskName } from "./words";

const CHECK_SECONDS = 2;

/** A task that the user has just finished, with its saved values, and the task that was opened then. */
export interface Completion { task: Task; summary: string[]; next: Task | undefined }

/** The number of open tasks, whatever is searched, and whether it is current and complete. `group` is the chosen one. */
export interface Remainder { tasks: number; isCertain: boolean; group: string }

export function Outage({ hasData }: { hasData: boolean }) {
  const { asOf, trouble } = useConnection();
  zone.use();
  return (
    <div class="outage" role="status">
      {trouble && (
        <p>
          <strong>{trouble === OFFLINE ? "You are offline." : "The server is not available."}</strong>{" "}
          {hasData ? `Last updated at ${clock(asOf)}. What you enter is kept.` : "This page keeps trying."}
        </p>
      )}
    </div>
  );
}

/** The answers that the server has not accepted. Those that only wait share one notice, to leave room for the form. */
export function WaitingAnswers({ of: answers }: { of: Answer[] }) {
  const [latest, ...earlier] = answers.filter(({ error }) => !error).reverse();
  return (
    <>
      {answers.filter(({ error }) => error).map((answer) => <FailedAnswer key={keyOf(answer)} of={answer} />)}
      {latest && (
        <p class="notes" role="status">
          <TaskName form={latest.title} subject={latest.subject} /> waits for the connection
          {earlier.length ? `, with ${count(earlier.length, "earlier answer")}. They` : ". It"} will be sent automatically
          {isQueueStored() ? " while the inbox is open" : ", but only if you do not close or reload this page"}.
        </p>
      )}
    </>
  );
}

function FailedAnswer({ of: answer }: { of: Answer }) {
  const reopen = () => {
    withdraw(answer);
    change({ run: answer.run, task: answer.task }, true);
  };
  return (
    <p class="trouble" role="alert">
      <TaskName form={answer.title} subject={answer.subject} /> {isRefused(answer) ? "was not accepted" : "has not arrived yet, and will be sent again"}:{" "}
      <bdi>{answer.error}</bdi> <button type="button" onClick={reopen}>Open it</button>
    </p>
  );
}

/** The answers from the queue that a workflow has refused. `confirmed` is the task that has a `Confirmation`. */
export function RefusedAnswers({ confirmed }: { confirmed: Task | undefined }) {
  const answers = useUncheckedAnswers();
  return <>{answers.map((answer) => <CheckedAnswer key={keyOf(answer)} of={answer} isConfirmed={confirmed !== undefined && keyOf(confirmed) === keyOf(answer)} />)}</>;
}

function CheckedAnswer({ of: answer, isConfirmed }: { of: SentAnswer; isConfirmed: boolean }) {
  const { data, error } = useView<TaskDetails>("piece-of-work", { run: answer.run, task: answer.task }, CHECK_SECONDS);
  // The cache may have the task as it was before the answer.
  const hasEnded = data?.status === "DONE" || data?.status === "CANCELLED";
  const isSettled = data?.repeatedAs ? isConfirmed : (hasEnded && !data.isUnchecked) || [403, 404].includes(error?.status ?? 0);
  useEffect(() => {
    if (isSettled) forgetUnchecked(answer);
  }, [isSettled]);
  return data?.repeatedAs && !isSettled ? (
    <p class="trouble" role="alert">
      <TaskName form={answer.title} subject={answer.subject} /> was not accepted.{" "}
      <a href={to("inbox", { run: answer.run, task: data.repeatedAs })} onClick={() => forgetUnchecked(answer)}>Open it</a>
    </p>
  ) : null;
}

function remainderText({ tasks, isCertain, group }: Remainder): string {
  if (!isCertain) return "There may be more tasks that cannot be loaded now.";
  const scope = group && ` in ${group}`;
  return tasks > 0 ? `${count(tasks, "task is", "tasks are")} still to do${scope}.` : `That was your last task${scope}.`;
}

/** Says what became of the previous task, and what is left. `answer` is that of the task while it is in the queue. */
export function Confirmation({ of: { task, summary, next }, answer, left }: { of: Completion; answer: Answer | undefined; left: Remainder }) {
  // The workflow may not have read the answer yet, above all one that has waited in the queue.
  const isFinal = task.status === "DONE" && !task.isUnchecked;
  const { data } = useView<TaskDetails>(isFinal || answer ? "" : "piece-of-work", { run: task.run, task: task.task }, CHECK_SECONDS);
  const { status, isUnchecked, repeatedAs } = data ?? task;
  // An answer that the server has refused has its own notice, until the user withdraws it.
  if (answer ? answer.error : !isAccepted(task)) return null;
  if (repeatedAs) {
    return <p class="trouble"><TaskName form={task.title} subject={subjectOf(task)} /> was not accepted. <a href={to("inbox", { run: task.run, task: repeatedAs })}>Open it</a></p>;
  }
  const state = isUnchecked ? "is sent, but not checked yet. If it is refused, it returns to you." : status === "DONE" ? (task.isSigned ? "is signed." : "is done.") : "is sent.";
  return (
    <p class={answer || isUnchecked ? "saved queued" : "saved"}>
      <a href={to("inbox", { list: "done", run: task.run, task: task.task })}><TaskName form={task.title} subject={subjectOf(task)} /></a>
      {" "}{!answer ? state : isQueueStored() ? "is saved on this device." : "is not sent yet."}
      {summary.length > 0 && <> Saved: <bdi>{summary.join(" · ")}</bdi></>}
      <span class="next">{next ? <>Next: <TaskName form={next.title} subject={subjectOf(next)} /></> : remainderText(left)}</span>
    </p>
  );
}
