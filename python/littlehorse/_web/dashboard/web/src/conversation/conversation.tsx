// A variable with a list of messages, as people read it. It opens at its end.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { LongValue } from "../long-value";
import { useView } from "../server";
import type { ConversationPage, Value } from "../shapes";
import "./conversation.css";

const ROLES: Record<string, string> = { user: "User", assistant: "Assistant", system: "Instructions", thinking: "Thinking", call: "Tool call", result: "Tool result", other: "Other" };
// Earlier messages rarely change. The latest ones come with the run.
const REFRESH_SECONDS = 60;
// A reader who is this close to the end, in pixels, follows new messages.
const END_DISTANCE = 40;

interface Props { run: string; thread: number; name: string; value: Value; latest: ConversationPage }

export function Conversation({ run, thread, name, value, latest }: Props) {
  // The index after the last message that is shown; 0 for the end of the conversation.
  const [end, setEnd] = useState(0);
  const [isJson, setJson] = useState(false);
  const { data, error } = useView<ConversationPage>(end ? "conversation" : "", { id: run, thread: String(thread), name, end: String(end) }, REFRESH_SECONDS);
  const shown = useRef(latest);
  const page = (shown.current = end ? data ?? shown.current : latest);
  const list = useRef<HTMLOListElement>(null);
  const isAtEnd = useRef(true);
  useLayoutEffect(() => {
    if (isAtEnd.current) list.current?.scrollTo(0, list.current.scrollHeight);
  }, [page, isJson]);
  const open = (index: number, atEnd: boolean) => () => {
    isAtEnd.current = atEnd;
    list.current?.scrollTo(0, atEnd ? list.current.scrollHeight : 0);
    setEnd(index < latest.total ? index : 0);
  };
  const noteScroll = ({ currentTarget: box }: { currentTarget: HTMLElement }) => {
    isAtEnd.current = box.scrollHeight - box.scrollTop - box.clientHeight < END_DISTANCE;
  };
  const last = page.start + page.messages.length;
  return (
    <section class="conversation" aria-label={`Conversation in ${name}`}>
      <header>
        <h2><bdi>{name}</bdi></h2>
        <span class="soft" role="status">{!isJson && `Messages ${page.start + 1} to ${last} of ${latest.total}`}</span>
        {!isJson && (end > 0 || latest.start > 0) && (
          <>
            <button type="button" disabled={!page.start} onClick={open(page.size, false)}>First</button>
            <button type="button" disabled={!page.start} onClick={open(page.start, true)}>Earlier</button>
            <button type="button" disabled={!end} onClick={open(last + page.size, false)}>Later</button>
            <button type="button" disabled={!end} onClick={open(0, true)}>Latest</button>
          </>
        )}
        <button type="button" onClick={() => setJson(!isJson)}>{isJson ? "Show messages" : "Show JSON"}</button>
      </header>
      {error && <p class="trouble" role="alert">{error.message}</p>}
      {isJson ? <LongValue of={value} /> : (
        <ol ref={list} tabIndex={0} onScroll={noteScroll}>
          {page.messages.flatMap((parts, index) => parts.map(({ role, tool, text }, number) => (
            <li key={`${page.start + index} ${number}`} data-role={role}>
              <p class="soft">{ROLES[role]} <bdi>{tool}</bdi></p>
              <p dir="auto">{text}</p>
            </li>
          )))}
        </ol>
      )}
    </section>
  );
}
