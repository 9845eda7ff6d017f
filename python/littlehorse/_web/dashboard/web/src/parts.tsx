// Components that several pages use.

import { type ComponentChildren, createContext } from "preact";
import { useContext, useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { read, to } from "./address";
import { Icon, type IconName } from "./icons";
import { LENGTH_MIN, LongValue } from "./long-value";
import { apiAddress, type ApiError } from "./server";
import type { Named, Value } from "./shapes";
import { clock, duration, zone } from "./text";

const STATUS: Record<string, [word: string, tone: string]> = {
  STARTING: ["starting", "busy"],
  RUNNING: ["running", "busy"],
  COMPLETED: ["completed", "good"],
  WAITING: ["waiting", "busy"],
  HALTING: ["stopping", "wait"],
  CANCELLING: ["cancelling", "wait"],
  HALTED: ["stopped", "wait"],
  ERROR: ["failed", "bad"],
  EXCEPTION: ["exception", "wait"],
  EXPIRED: ["expired", "wait"],
  PENDING: ["pending", "busy"],
  TASK_SCHEDULED: ["in the queue", "wait"],
  TASK_PENDING: ["retry soon", "wait"],
  TASK_RUNNING: ["running", "busy"],
  TASK_SUCCESS: ["done", "good"],
  TASK_FAILED: ["failed", "bad"],
  TASK_TIMEOUT: ["timed out", "bad"],
  TASK_EXCEPTION: ["exception", "bad"],
  TASK_OUTPUT_SERDE_ERROR: ["unreadable output", "bad"],
  TASK_INPUT_VAR_SUB_ERROR: ["no usable input", "bad"],
};

export const STATUSES = ["RUNNING", "STARTING", "ERROR", "EXCEPTION", "HALTED", "COMPLETED"];

export function statusWord(status: string): string {
  return STATUS[status]?.[0] ?? status.toLowerCase().replaceAll("_", " ");
}

export function tone(status: string): string {
  return STATUS[status]?.[1] ?? "none";
}

/** A status as text, icon and colour. The text alone is sufficient. */
export function Status({ of }: { of: string }) {
  return <span class={`status ${tone(of)}`}><Icon name={of.startsWith("HALT") ? "paused" : tone(of) as IconName} />{statusWord(of)}</span>;
}

const ticks = new EventTarget();
setInterval(() => ticks.dispatchEvent(new Event("tick")), 10_000);

/** Redraws a component periodically, because relative times change without new data. */
function useClock(): void {
  const [, draw] = useState(0);
  useEffect(() => {
    const listener = () => draw((times) => times + 1);
    ticks.addEventListener("tick", listener);
    return () => ticks.removeEventListener("tick", listener);
  }, []);
}

/** The duration between two times, or since `from`. */
export function Took({ from, to: end }: { from: number; to: number | null }) {
  useClock();
  return <>{duration((end ?? Date.now()) - from, end === null)}</>;
}

/** The time until a moment. */
export function Until({ at }: { at: number }) {
  useClock();
  const left = at - Date.now();
  // With one unit, almost three days would read as two.
  return <time dateTime={new Date(at).toISOString()} title={clock(at, true)}>{left > 0 ? `in ${duration(left, left < 3_600_000)}` : "now"}</time>;
}

/** The time since a moment, with the exact time as a tooltip. */
export function Ago({ at }: { at: number }) {
  zone.use();
  useClock();
  const span = Date.now() - at;
  return (
    <time dateTime={new Date(at).toISOString()} title={clock(at, true)}>
      {span < 1000 ? "just now" : `${duration(span, true)} ago`}
    </time>
  );
}

export function Moment({ at }: { at: number }) {
  zone.use();
  return <time dateTime={new Date(at).toISOString()} title={clock(at, true)}>{clock(at)}</time>;
}

/** Text from a workflow, isolated so that its direction does not affect the surrounding text. */
export function Data({ children }: { children: string }) {
  return <bdi>{children}</bdi>;
}

/** A value on one line. */
export function Short({ of }: { of: Value }) {
  return of.type === "null" ? <span class="soft">nothing</span> : <bdi class="short">{of.text}</bdi>;
}

/** The run from which the files in values are downloaded. */
export const RunOfValues = createContext("");

/** Complete values with their names. */
export function Values({ of, run }: { of: Named[]; run?: string }) {
  const around = useContext(RunOfValues);
  const id = run ?? around;
  return (
    <dl class="values">
      {of.map(({ name, value, conversation, files }) => (
        <div key={name}>
          <dt><bdi>{name}</bdi></dt>
          <dd>
            {conversation ? <span class="soft">the conversation above</span> : value.type === "null" ? <span class="soft">nothing</span> : value.text.length >= LENGTH_MIN || value.text.includes("\n")
              ? <LongValue of={value} />
              : <bdi>{value.text || "“”"}</bdi>}
            {id && (files ?? value.files)?.map((file, index) => (
              <p key={index}><a href={apiAddress("download/run-file", { id, name: file.name, sha256: file.sha256 })} download>Download <bdi>{file.text}</bdi></a></p>
            ))}
          </dd>
        </div>
      ))}
    </dl>
  );
}

/** Returns the values that identify a run, or its id. */
export function runTitle(id: string, about: Named[]): string {
  return about.map(({ value }) => value.text).filter(Boolean).join(" · ") || id;
}

const GENERATED_ID = /(^|_)[0-9a-f]{32}$/;

/**
 * A link to a run, with the values that identify it and its id.
 * `isOwnId` leaves out the ids of its ancestors. `isBrief` leaves out a generated id if there is a title.
 */
export function RunName({ id, about, isOwnId, isBrief }: { id: string; about: Named[]; isOwnId?: boolean | undefined; isBrief?: boolean }) {
  const shownId = isOwnId ? id.slice(id.lastIndexOf("_") + 1) : id;
  const values = about.map(({ value }) => value.text);
  const name = runTitle(shownId, about);
  return (
    <a class="run" href={to("run", { id })} title={`${name}, run ${id}`} data-row>
      <bdi class="name">{name}</bdi>
      {values.length > 0 && !values.includes(shownId) && !(isBrief && GENERATED_ID.test(id)) && <span class="soft id"><bdi>{shownId}</bdi></span>}
    </a>
  );
}

/** An error message. Data that was loaded earlier may remain visible. */
export function Trouble({ error }: { error?: ApiError | undefined }) {
  return error ? <p class="trouble" role="alert">{error.message}</p> : null;
}

/** Shown until data has been loaded. The text appears with a delay, because most responses arrive quickly. */
export function Waiting({ error }: { error?: ApiError | undefined }) {
  return error ? <Trouble error={error} /> : <p class="soft late">Loading…</p>;
}

/** The same for a whole page, which always needs a heading. */
export function Blank({ error }: { error?: ApiError | undefined }) {
  const title = { NOT_FOUND: "Not found", PERMISSION_DENIED: "No permission" }[error?.reason ?? ""] ?? "This page could not be loaded";
  const mayServersHaveFailed = ["UNAVAILABLE", "DEADLINE_EXCEEDED"].includes(error?.reason ?? "") && read().page !== "servers";
  return (
    <>
      {error && <h1>{title}</h1>}
      <Waiting error={error} />
      {mayServersHaveFailed && <p><a href={to("servers")}>Check the servers</a></p>}
    </>
  );
}

export function Section({ title, aside, children }: {
  title: ComponentChildren; aside?: ComponentChildren; children: ComponentChildren;
}) {
  return (
    <section>
      <header class="row"><h2>{title}</h2>{aside}</header>
      {children}
    </section>
  );
}

// Not all phones count the taps of a double tap.
const DOUBLE_TAP_MS = 500;
let tappedAt = -Infinity;

/** Returns false for the second half of a double click, which may hit a button that the first half has brought there. */
function isSingle(event: MouseEvent): boolean {
  const before = tappedAt;
  tappedAt = (event as PointerEvent).pointerType === "touch" ? event.timeStamp : -Infinity;
  return event.detail < 2 && !(tappedAt - before < DOUBLE_TAP_MS && tappedAt >= before);
}

/** A button that changes something on the server, and shows an error if that fails. `ask` is a question for confirmation. */
export function Action({ children, act, ask, isMain, done }: {
  children: string; act: () => Promise<unknown>; ask?: string; isMain?: boolean; done?: (() => void) | undefined;
}) {
  const [state, set] = useState<"" | "asks" | "acts">("");
  const [problem, setProblem] = useState("");
  const sure = useRef<HTMLButtonElement>(null);
  // The focus moves before the question is painted, so that the next key reaches the right button.
  useLayoutEffect(() => {
    if (state === "asks") sure.current?.focus();
  }, [state]);
  const execute = async () => {
    set("acts");
    setProblem("");
    try {
      await act();
      done?.();
    } catch (error) {
      setProblem((error as Error).message);
    }
    set("");
  };
  return (
    <span class="action">
      {state === "asks" ? (
        <span class="question" role="group" aria-label={ask}>
          {ask}{" "}
          <button type="button" ref={sure} class="main" onClick={(event) => isSingle(event) && void execute()}>{children}</button>{" "}
          <button type="button" onClick={() => set("")}>Cancel</button>
        </span>
      ) : (
        <button type="button" class={isMain ? "main" : ""} disabled={state === "acts"}
          onClick={(event) => isSingle(event) && (ask ? set("asks") : void execute())}>{children}</button>
      )}
      {problem && <span class="trouble" role="alert">{problem}</span>}
    </span>
  );
}

/** Lets Enter in a field of a form press its main button. */
export function pressMainButton(event: Event): void {
  event.preventDefault();
  (event.currentTarget as HTMLElement).querySelector<HTMLElement>("button.main")?.click();
}

export function Choice({ children, isOn, set }: { children: string; isOn: boolean; set: (isOn: boolean) => void }) {
  return <label><input type="checkbox" checked={isOn} onChange={(event) => set(event.currentTarget.checked)} /> {children}</label>;
}

/** A list that renders only its visible rows. Each row is `height` pixels high. */
export function LongList<T>({ items, height, label, draw, at }: {
  items: T[]; height: number; label: string; draw: (item: T, index: number) => ComponentChildren; at: number;
}) {
  const box = useRef<HTMLOListElement>(null);
  const [top, scroll] = useState(0);
  const visible = 40;
  const first = Math.max(0, Math.min(Math.floor(top / height) - 10, items.length - visible));
  useEffect(() => {
    const list = box.current;
    if (!list || at < 0) return;
    const place = at * height;
    if (place < list.scrollTop || place > list.scrollTop + list.clientHeight - height)
      list.scrollTop = place - list.clientHeight / 2;
  }, [at, height]);
  return (
    <ol class="long" ref={box} aria-label={label} tabIndex={-1}
      onScroll={(event) => scroll((event.target as HTMLElement).scrollTop)}>
      <li aria-hidden="true" style={{ height: `${first * height}px` }} />
      {items.slice(first, first + visible).map((item, index) => (
        <li key={first + index} aria-setsize={items.length} aria-posinset={first + index + 1}>
          {draw(item, first + index)}
        </li>
      ))}
      <li aria-hidden="true" style={{ height: `${Math.max(0, items.length - first - visible) * height}px` }} />
    </ol>
  );
}
