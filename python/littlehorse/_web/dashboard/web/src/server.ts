// Sends requests to the dashboard's API, and keeps views up to date.

import { useEffect, useState } from "preact/hooks";
import { read } from "./address";
import type { Texts } from "./drafts";
import { useReportedGaps } from "./gaps";
import type { TaskProgress } from "./shapes";
import { decimalMark, firstInDate, zoneName } from "./text";

/** Query parameters of a request. A list is sent as several parameters with one name. */
export type QueryFields = Record<string, string | string[] | undefined>;

/** An error response, with a sentence for people. `status` is 0 unless the dashboard itself has answered. `fields` has the problems of a form by path. */
export class ApiError extends Error {
  constructor(readonly reason: string, message: string, readonly status = 0, readonly fields: Record<string, string> = {}) {
    super(message);
  }
}

interface CachedView<T> {
  tag: string | null;
  data: T;
  /** When the latest request for it was sent. */
  requestedAt: number;
}

/** The state of the connection: whether the server responds, whether it requires a login, and the time of the data. */
export interface Connection {
  asOf: number;
  trouble: string;
  needsLogin?: boolean;
  /** A sentence with the name of the login that has replaced the one of this page. */
  otherLogin?: string;
}

/** The login of this browser, the available provider, and why the latest attempt to log in has failed. */
export interface LoginInfo { name: string; provider: string | null; hasCode?: boolean; problem?: string; isLoading?: boolean }

let connection: Connection = { asOf: 0, trouble: "" };
// Lists may lack the changes of the last second, so views are refreshed once more after a change.
const INDEX_DELAY_MS = 1500;
let changedAt = 0;
// When a view last arrived with the first data after a change by this page. A slow server sends it late.
let resultShownAt = 0;
// A request is reported as unanswered after the first time, and aborted after the second.
const SLOW_MS = 5000;
const TIMEOUT_MS = 30_000;
const OWN_CHANGE_MS = 3000;
const changed = new EventTarget();
const cachedViews = new Map<string, CachedView<unknown>>();
const CACHED_VIEWS_MAX = 50;
const RETRY_MS = 2000;
// Statuses of the dashboard for errors of the connection, not of the request.
const OUTAGES = [408, 503, 504];
const TOO_LARGE = 413;
const OTHER_LOGIN = "other login";
const MAYBE_CHANGED = " It may have made the change nevertheless: check before you repeat it.";
export const OFFLINE = "This device is offline.";

/** Returns whether a request failed because of the connection, so that it can be repeated. */
export function isConnectionError({ reason, status }: ApiError): boolean {
  return reason === "unreachable" || OUTAGES.includes(status);
}

/** Returns whether a request failed because the login of this page has ended. */
export function isLoginError({ reason }: ApiError): boolean {
  return reason === "UNAUTHENTICATED" || reason === OTHER_LOGIN;
}

function setConnection(next: Connection): void {
  connection = next;
  changed.dispatchEvent(new Event("connection"));
}

export function useConnection(): Connection {
  const [value, set] = useState(connection);
  useEffect(() => {
    const listener = () => set(connection);
    listener();
    changed.addEventListener("connection", listener);
    return () => changed.removeEventListener("connection", listener);
  }, []);
  return value;
}

/**
 * Returns the content of a response, or throws its error.
 *
 * A proxy without its backend, or the login page of a hotel's network, answers in the place of the dashboard. That is an
 * outage whatever its status is, and says nothing about the request.
 */
async function readContent<T>(reply: Response, advice = ""): Promise<T> {
  const content: unknown = await reply.json().catch(() => undefined);
  if (reply.ok && content !== undefined) return content as T;
  const { error, message, fields, ...others } = (content ?? {}) as Record<string, unknown>;
  // The dashboard has status 502 only with a code of gRPC, or for the identity provider.
  const isOwn = typeof error === "string" && typeof message === "string" && !Object.keys(others).length && (reply.status !== 502 || /^([A-Z_]+|provider)$/.test(error));
  if (isOwn) {
    const refusal = new ApiError(error, message, reply.status, fields as Record<string, string> | undefined);
    if (isLoginError(refusal)) setConnection({ ...connection, needsLogin: true, otherLogin: error === OTHER_LOGIN ? message : "" });
    throw refusal;
  }
  if (reply.status === TOO_LARGE) throw new ApiError("too large", "The request is too large for a proxy in front of the server.", TOO_LARGE);
  if (reply.status >= 500) throw new ApiError("unreachable", `The server is not available at the moment (status ${reply.status}).${advice}`);
  throw new ApiError("unreachable", `Something other than the server has answered (status ${reply.status}). If this continues, reload the page.${advice}`);
}

async function send(address: string, init: RequestInit): Promise<Response> {
  // A search of all workflows may take longer than this, and a request for progress waits for some.
  const slowMs = /\/(find|progress)\?/.test(address) ? TIMEOUT_MS : SLOW_MS;
  let known = connection;
  const slow = setInterval(() => {
    // One slow view is no outage while others arrive.
    if (connection === known) setConnection({ ...connection, trouble: "The server does not answer." });
    known = connection;
  }, slowMs);
  const headers = new Headers(init.headers);
  // All tabs share the cookie, so another tab may have replaced the login of this page.
  if (!login.isLoading) headers.set("X-Littlehorse-Login", `"${encodeURIComponent(login.name)}"`);
  try {
    return await fetch(address, { cache: "no-store", credentials: "same-origin", signal: AbortSignal.timeout(TIMEOUT_MS), ...init, headers });
  } catch (error) {
    if (!navigator.onLine) throw new ApiError("unreachable", OFFLINE);
    const advice = init.method === "POST" ? MAYBE_CHANGED : "";
    if ((error as Error).name !== "TimeoutError") throw new ApiError("unreachable", `There is no connection to the server.${advice}`);
    throw new ApiError("unreachable", `The server has not answered for ${TIMEOUT_MS / 1000} s.${advice}`);
  } finally {
    clearInterval(slow);
  }
}

/** Returns whether this page has just changed something, so that its lists must show the result at once. */
export function hasJustWritten(): boolean {
  return Date.now() - Math.max(changedAt, resultShownAt) < OWN_CHANGE_MS;
}

async function fetchView<T>(address: string): Promise<T> {
  const before = cachedViews.get(address) as CachedView<T> | undefined;
  const headers: HeadersInit = before?.tag ? { "If-None-Match": before.tag } : {};
  const requestedAt = Date.now();
  const reply = await send(address, { headers });
  const isUnchanged = reply.status === 304 && before !== undefined;
  const data = isUnchanged ? before.data : await readContent<T>(reply);
  setConnection({ asOf: Number(reply.headers.get("As-Of")), trouble: "" });
  if (isUnchanged) {
    before.requestedAt = requestedAt;
    return data;
  }
  if (before && before.requestedAt <= changedAt + INDEX_DELAY_MS) resultShownAt = Date.now();
  cachedViews.delete(address);
  cachedViews.set(address, { tag: reply.headers.get("ETag"), data, requestedAt });
  if (cachedViews.size > CACHED_VIEWS_MAX) cachedViews.delete(cachedViews.keys().next().value!);
  changed.dispatchEvent(new Event("data"));
  return data;
}

/** Returns the URL of an API request with these parameters, for the tenant of the page. */
export function apiAddress(address: string, fields: QueryFields = {}): string {
  const query = new URLSearchParams();
  for (const [field, values] of Object.entries({ tenant: read().tenant, ...fields }))
    for (const value of [values ?? []].flat()) if (value) query.append(field, value);
  return `api/${address}?${query}`;
}

export interface View<T> {
  data?: T;
  error?: ApiError;
}

/** Returns the ms until the next refresh. All tabs with the same view refresh at the same time, to share one cached response. */
function millisecondsUntilUpdate(address: string, seconds: number): number {
  const period = 1000 * seconds;
  // The length of the address varies this time between views, which distributes the load on the server.
  return period - ((Date.now() + 3701 * address.length) % period);
}

/** Returns the data of a view. Refreshes it every `seconds` while the tab is visible, and after each change. */
export function useView<T>(name: string, fields: QueryFields, seconds: number): View<T> {
  const address = name ? apiAddress(`view/${name}`, fields) : "";
  const [state, set] = useState<View<T> & { address: string }>({ address: "" });
  useEffect(() => {
    if (!address) return;
    let isUnmounted = false;
    let isLoading = false;
    let isOutdated = false;
    let timer = 0;
    const update = async () => {
      // The pending response may be older than a change in the meantime.
      isOutdated = isLoading;
      if (isLoading || document.hidden) return;
      isLoading = true;
      clearTimeout(timer);
      let retryMs = Date.now() - changedAt < INDEX_DELAY_MS ? INDEX_DELAY_MS : Infinity;
      try {
        const data = await fetchView<T>(address);
        if (!isUnmounted) set((old) => (old.address === address && old.data === data && !old.error ? old : { address, data }));
      } catch (error) {
        const reason = error instanceof ApiError ? error : new ApiError("broken", String(error));
        if (isConnectionError(reason)) {
          setConnection({ ...connection, trouble: reason.message });
          retryMs = RETRY_MS;
        }
        // Earlier data stays visible. The frame shows its time.
        const cached = cachedViews.get(address)?.data as T | undefined;
        if (!isUnmounted) set((old) => ({ address, data: old.address === address && old.data ? old.data : cached, error: reason }));
      } finally {
        isLoading = false;
        if (!isUnmounted) timer = window.setTimeout(update, isOutdated ? 0 : Math.min(retryMs, millisecondsUntilUpdate(address, seconds)));
      }
    };
    // `find` may have loaded newer data.
    const adopt = () => {
      const data = cachedViews.get(address)?.data as T | undefined;
      if (data) set((old) => (old.address === address && old.data !== data ? { address, data } : old));
    };
    void update();
    changed.addEventListener("data", adopt);
    document.addEventListener("visibilitychange", update);
    changed.addEventListener("write", update);
    return () => {
      isUnmounted = true;
      clearTimeout(timer);
      changed.removeEventListener("data", adopt);
      document.removeEventListener("visibilitychange", update);
      changed.removeEventListener("write", update);
    };
  }, [address, seconds]);
  const view = state.address === address ? state : { data: cachedViews.get(address)?.data as T | undefined };
  useReportedGaps((view.data as { gaps?: string[] } | undefined)?.gaps);
  return view;
}

/** Returns whether a view can be shown without a connection. */
export function isCached(name: string, fields: QueryFields): boolean {
  return cachedViews.has(apiAddress(`view/${name}`, fields));
}

/** Waits for what the tasks of a run report after a position, up to ten seconds. */
export async function fetchProgress(id: string, after: string, signal: AbortSignal): Promise<{ position: string; hasChanged: boolean; hasStartedOver: boolean; progress: TaskProgress[] }> {
  return readContent(await send(apiAddress("progress", { id, after }), { signal }));
}

/** Refreshes all views, because the server has reported a change. */
export function refreshViews(): void {
  changed.dispatchEvent(new Event("write"));
}

/** Requests a view once. */
export function find<T>(name: string, fields: QueryFields): Promise<T> {
  return fetchView<T>(apiAddress(`view/${name}`, fields));
}

/** Calls an RPC that changes something. All views are refreshed afterwards. */
export function write<T = Record<string, unknown>>(rpc: string, request: object): Promise<T> {
  return change<T>(`rpc/${rpc}`, request);
}

/** What a form was based on: a run whose inputs apply to its unchanged fields, or the task or the wait that it answers. */
export interface Origin { like?: string; since?: number | null | undefined; basis?: Record<string, string> | undefined; replaces?: string | undefined }

/** Submits a form: the texts of the fields that the user has changed. */
export async function submit<T = Record<string, unknown>>(rpc: string, request: object, texts: Texts, origin: Origin = {}): Promise<T> {
  return change<T>(`form/${rpc}`, { request, texts, zone: zoneName(), mark: decimalMark(), firstInDate: firstInDate(), ...origin });
}

/** Returns the texts of a container as JSON, or those of its JSON as fields. `form` has the parameters of the form's view. */
export function switchView(form: QueryFields, field: string, texts: Texts): Promise<Texts> {
  return post(apiAddress("form/switch"), { request: { ...form, field }, texts, zone: zoneName(), mark: decimalMark(), firstInDate: firstInDate() });
}

// The latest change, until the server has confirmed it. The same change keeps its id, so that it counts once.
let unconfirmed: { request: string; attempt: string } | undefined;

async function change<T>(address: string, content: object): Promise<T> {
  const request = JSON.stringify([apiAddress(address), content]);
  if (unconfirmed?.request !== request) {
    // `randomUUID` is missing on a page without TLS.
    unconfirmed = { request, attempt: Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("") };
  }
  const sent = unconfirmed;
  try {
    const response = await post<T>(apiAddress(address), content, { "X-Littlehorse-Attempt": sent.attempt });
    if (unconfirmed === sent) unconfirmed = undefined;
    return response;
  } finally {
    changedAt = Date.now();
    changed.dispatchEvent(new Event("write"));
  }
}

/** Sends a POST request with the header that only pages of the dashboard can set. */
export async function post<T>(address: string, content: object, more: Record<string, string> = {}): Promise<T> {
  const headers = { "Content-Type": "application/json", "X-Littlehorse-Dashboard": "1", ...more };
  const reply = await send(address, { method: "POST", headers, body: JSON.stringify(content) });
  return readContent<T>(reply, MAYBE_CHANGED);
}

/** Uploads a file, and returns the name of its blob. Unlike `fetch`, this kind of request reports its progress. */
export async function uploadFile(file: File, onProgress: (bytes: number) => void, signal: AbortSignal): Promise<string> {
  const request = new XMLHttpRequest();
  await new Promise((resolve) => {
    request.open("POST", apiAddress("upload"));
    request.setRequestHeader("Content-Type", "application/octet-stream");
    request.setRequestHeader("X-Littlehorse-Dashboard", "1");
    if (!login.isLoading) request.setRequestHeader("X-Littlehorse-Login", `"${encodeURIComponent(login.name)}"`);
    request.upload.onprogress = ({ loaded }) => onProgress(loaded);
    request.onloadend = resolve;
    signal.onabort = () => request.abort();
    request.send(file);
  });
  if (!request.status) throw new ApiError("unreachable", navigator.onLine ? "The connection ended during the upload." : OFFLINE);
  return (await readContent<{ content: string }>(new Response(request.responseText || null, { status: request.status }))).content;
}

let login: LoginInfo = { name: "", provider: null, isLoading: true };

/** Requests the login until it arrives. Once is enough, because logging in or out reloads the page. */
async function fetchLogin(): Promise<void> {
  try {
    login = await readContent<LoginInfo>(await send("api/login", {}));
    changed.dispatchEvent(new Event("login"));
  } catch {
    // Views report the same error.
    setTimeout(fetchLogin, RETRY_MS);
  }
}

export function currentLogin(): LoginInfo {
  return login;
}

export function useLogin(): LoginInfo {
  const [value, set] = useState(login);
  useEffect(() => {
    const listener = () => set(login);
    listener();
    changed.addEventListener("login", listener);
    return () => changed.removeEventListener("login", listener);
  }, []);
  return value;
}

/** Requests the login, and follows the network state of the device. */
export function connect(): void {
  void fetchLogin();
  addEventListener("offline", () => setConnection({ ...connection, trouble: OFFLINE }));
  addEventListener("online", refreshViews);
}

/** Converts the id of a run to a message. The id of a child run is joined with `_`, from the root on. */
export function runId(text: string): object {
  return text.split("_").reduce<object | undefined>((parent, id) => ({ id, ...(parent && { parentWfRunId: parent }) }), undefined)!;
}
