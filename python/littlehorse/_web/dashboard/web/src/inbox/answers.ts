// Answers to user tasks that the server has not confirmed yet. They are sent again until it does, also after a reload.

import { read } from "../address";
import { lastingKey, replaceDraft, type Texts } from "../drafts";
import { apiAddress, ApiError, currentLogin, find, isConnectionError, isLoginError, type Origin, post, refreshViews, runId, useLogin } from "../server";
import { stored } from "../stored";
import { decimalMark, firstInDate, zoneName } from "../text";
import type { SeenForm, TaskDetails, TaskId } from "./shapes";
import { keyOf } from "./words";

/**
 * An answer with the fields that the user has changed. Only its `login` sees and sends it; older pages have stored none.
 * `error` is why the latest attempt has failed, other than an outage. Unless it `isDelayed`, that is final.
 */
export interface Answer extends TaskId {
  seen?: SeenForm; user: string; login?: string; tenant: string; zone: string; mark?: string; firstInDate?: string; texts: Texts; title: string; subject: string; error?: string; isDelayed?: boolean;
}

export type SentAnswer = Pick<Answer, "run" | "task" | "title" | "subject" | "tenant" | "login">;

// An answer without a response within this time is queued, and the user continues with the next task.
const PATIENCE_MS = 4000;
const RETRY_MS = 3000;
// An answer with a file gets as much more time as it needs at 1 Mbit/s.
const UPLOAD_BYTES_PER_MS = 125;
// The page asks after each of these pauses whether the workflow has accepted an answer. Then it opens the next task.
const CHECK_PAUSES_MS = [100, 200, 500, 1200];
// The statuses with which the dashboard refuses an answer itself. After any other, the same answer may be accepted later.
const REFUSALS = [400, 403, 404, 409, 413];
const queue = stored("answers", "[]");
// Tasks whose answers the server has accepted from this page. Lists may still contain them for a moment.
const accepted = new Set<string>();
// The answers that were sent from the queue, until it is known whether their workflows have accepted them.
const unchecked = stored("unchecked-answers", "[]");
let isSending = false;
let isStored = true;

function answers(): Answer[] {
  try {
    return JSON.parse(queue.get()) as Answer[];
  } catch {
    return [];
  }
}

function uncheckedAnswers(): SentAnswer[] {
  try {
    return JSON.parse(unchecked.get()) as SentAnswer[];
  } catch {
    return [];
  }
}

function isOwn({ login }: SentAnswer): boolean {
  return login === undefined || (!currentLogin().isLoading && login === currentLogin().name);
}

function isSame(one: SentAnswer, other: SentAnswer): boolean {
  return keyOf(one) === keyOf(other) && one.tenant === other.tenant && one.login === other.login;
}

function put(answer: Answer): void {
  const all = answers();
  const next = all.some((one) => isSame(one, answer)) ? all.map((one) => (isSame(one, answer) ? answer : one)) : [...all, answer];
  isStored = queue.set(JSON.stringify(next));
}

function remove(answer: Answer): void {
  queue.set(JSON.stringify(answers().filter((one) => !isSame(one, answer))));
}

/** Returns the key of the draft of a task's form, or of its comment. */
export function draftKey(id: TaskId, form: "task" | "comment" = "task", tenant = read().tenant): string {
  return lastingKey(currentLogin().name, tenant, `${form} ${keyOf(id)}`);
}

/** Takes an answer out of the queue, and makes it the draft of its form again. */
export function withdraw(answer: Answer): void {
  replaceDraft(draftKey(answer, "task", answer.tenant), answer.texts, answer.seen);
  remove(answer);
}

export function isRefused({ error, isDelayed }: Answer): boolean {
  return error !== undefined && !isDelayed;
}

export function isAccepted(id: TaskId): boolean {
  return accepted.has(`${read().tenant} ${keyOf(id)}`);
}

/** Returns whether the queue outlasts this page. It does not if the storage of the browser is disabled or full. */
export function isQueueStored(): boolean {
  return isStored;
}

/** Returns the answers of this login that the server has not accepted. */
export function useOwnAnswers(): Answer[] {
  queue.use();
  useLogin();
  return answers().filter(isOwn);
}

/** Returns the answers of this login that were sent from the queue, and that a workflow may still refuse. */
export function useUncheckedAnswers(): SentAnswer[] {
  unchecked.use();
  useLogin();
  return uncheckedAnswers().filter((answer) => isOwn(answer) && answer.tenant === read().tenant);
}

/** Forgets an answer that was accepted, or whose refusal the user has seen. */
export function forgetUnchecked(answer: SentAnswer): void {
  unchecked.set(JSON.stringify(uncheckedAnswers().filter((one) => !isSame(one, answer))));
}

/** Returns the number of answers of any login that are still to be sent. */
export function useWaitingCount(): number {
  queue.use();
  return answers().filter((answer) => !isRefused(answer)).length;
}

/** Returns what the server must know about the form that an answer is based on. */
export function originOf(seen: SeenForm | undefined): Origin {
  return { since: seen?.since, basis: seen?.basis, replaces: seen?.replaces };
}

/** Sends an answer. The server accepts the same answer twice, because the response to the first may have been lost. */
async function send(answer: Answer): Promise<void> {
  const { run, task, user, tenant, zone, mark, texts, seen } = answer;
  const request = { userTaskRunId: { wfRunId: runId(run), userTaskGuid: task }, userId: user };
  await post(apiAddress("form/CompleteUserTaskRun", { tenant }), { request, texts, zone, mark, firstInDate: answer.firstInDate, ...originOf(seen) });
  accepted.add(`${tenant} ${keyOf(answer)}`);
}

/** Returns the result of a request, or `otherwise` if the user would have to wait too long for it. */
export function unlessSlow<T>(request: Promise<T>, otherwise: T, extraMs = 0): Promise<T> {
  return Promise.race([request, new Promise<T>((resolve) => setTimeout(() => resolve(otherwise), PATIENCE_MS + extraMs))]);
}

/** Returns an answered task; undefined if it does not arrive in time. Each `attempt` gets past the dashboard's cache. */
export function fetchAnswered({ run, task }: TaskId, attempt?: string): Promise<TaskDetails | undefined> {
  return unlessSlow(find<TaskDetails>("piece-of-work", { run, task, attempt }).catch(() => undefined), undefined);
}

/** Returns an answered task once its workflow has read the answer, or as it is after a short wait. */
export async function waitForCheck(answered: TaskDetails): Promise<TaskDetails> {
  let task = answered;
  for (const [attempt, pauseMs] of CHECK_PAUSES_MS.entries()) {
    if (!task.isUnchecked) break;
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
    const later = await fetchAnswered(task, String(attempt));
    if (!later) break;
    task = later;
  }
  return task;
}

/** Returns whether an error says nothing about an answer: there is no connection, or the login has expired. */
function isOutage(error: unknown): boolean {
  return error instanceof ApiError && (isConnectionError(error) || isLoginError(error));
}

/** Sends an answer, or queues it during an outage. Returns whether the server has accepted it. Throws its error. */
export async function complete(answer: Omit<Answer, "tenant" | "zone">): Promise<boolean> {
  const whole = { ...answer, login: currentLogin().name, tenant: read().tenant, zone: zoneName(), mark: decimalMark(), firstInDate: firstInDate() };
  const isSent = await unlessSlow(send(whole).then(() => true), false, JSON.stringify(answer.texts).length / UPLOAD_BYTES_PER_MS).catch((error: unknown) => {
    if (isOutage(error)) return false;
    refreshViews();
    throw error;
  });
  // The queue also handles the error of a response that arrives later.
  if (isSent) remove(whole);
  else put(whole);
  return isSent;
}

/** Sends the queued answers, the oldest first, until there is an outage. */
export async function sendQueue(): Promise<void> {
  if (isSending) return;
  isSending = true;
  let hasSent = false;
  for (const answer of answers().filter((one) => isOwn(one) && !isRefused(one))) {
    try {
      await send(answer);
      replaceDraft(draftKey(answer, "task", answer.tenant), {});
      const { run, task, title, subject, tenant, login } = answer;
      unchecked.set(JSON.stringify([...uncheckedAnswers(), { run, task, title, subject, tenant, login }]));
      remove(answer);
      hasSent = true;
    } catch (error) {
      if (isOutage(error)) break;
      const { message, status } = error as ApiError;
      // The user may have withdrawn it meanwhile.
      if (answers().some((one) => isSame(one, answer))) put({ ...answer, error: message, isDelayed: !REFUSALS.includes(status) });
    }
  }
  isSending = false;
  if (hasSent) refreshViews();
}

/** Deletes the queued answers of this login, because the next user of this browser must not see them. */
export function discardAnswers(): void {
  queue.set(JSON.stringify(answers().filter((answer) => !isOwn(answer))));
  uncheckedAnswers().filter(isOwn).forEach(forgetUnchecked);
}

/** Sends queued answers from now on, whatever page is open. */
export function startSending(): void {
  addEventListener("online", () => void sendQueue());
  setInterval(() => void sendQueue(), RETRY_MS);
}
