// The lists of the inbox: their tabs, the search, the tasks and their pages.

import { useEffect, useState } from "preact/hooks";
import { change, type Fields, read, to } from "../address";
import { Ago, Until } from "../parts";
import { count } from "../text";
import type { ListName, Task } from "./shapes";
import { keyOf, subjectOf, title } from "./words";

const TABS: [name: ListName, title: string][] = [["open", "To do"], ["mine", "Mine"], ["handed", "Handed over"], ["done", "Done"]];
const NOTHING: Record<ListName, string> = {
  open: "No tasks for you.", mine: "No task is assigned to you.", free: "No task is waiting to be taken.", done: "No finished tasks yet.",
  handed: "No colleague has an open task from you.",
};
// A search follows when the user has not typed for this time.
const PAUSE_MS = 300;
// A card on a phone shows at least this much of the notes.
const VISIBLE_LENGTH = 60;
const UNCHOSEN = { after: undefined, run: undefined, task: undefined };

/** Returns the list that an address names. No tab has the unassigned tasks alone; they are part of "To do". */
export function listOf(fields: URLSearchParams): ListName {
  return TABS.find(([name]) => name === fields.get("list"))?.[0] ?? "open";
}

/** Returns a link to the present list, search and page, with other fields. */
export function linkTo(fields: Fields): string {
  return to("inbox", { ...Object.fromEntries(read().fields), ...fields });
}

export function Tabs({ list, sizes }: { list: ListName; sizes: Partial<Record<ListName, string>> }) {
  return (
    <div class="tabs" role="group" aria-label="List">
      {TABS.map(([name, words]) => (
        <button key={name} type="button" aria-pressed={name === list} onClick={() => change({ list: name, ...UNCHOSEN })}>
          {words}{sizes[name] && ` ${sizes[name]}`}
        </button>
      ))}
    </div>
  );
}

/** The search, and the choice of a group if the user has several. */
export function Filters({ text, group, groups }: { text: string; group: string; groups: string[] }) {
  const [typed, type] = useState(text);
  useEffect(() => type((old) => (old.trim() === text ? old : text)), [text]);
  const search = () => {
    if (typed.trim() !== text) change({ q: typed.trim(), after: undefined });
  };
  useEffect(() => {
    const timer = setTimeout(search, PAUSE_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  const names = [...new Set([...groups, group])].filter(Boolean);
  return (
    <form class="sift" role="search" aria-label="Tasks" onSubmit={(event) => { event.preventDefault(); search(); }}>
      <input type="search" aria-label="Search tasks" placeholder="Search" value={typed} autocomplete="off" onInput={(event) => type(event.currentTarget.value)} />
      {(names.length > 1 || group) && (
        <select aria-label="Group" value={group} onChange={(event) => change({ group: event.currentTarget.value, ...UNCHOSEN })}>
          <option value="">All groups</option>
          {names.map((name) => <option key={name} value={name}>{name}</option>)}
        </select>
      )}
    </form>
  );
}

/** One page of a list. `total` is the size of all pages, `next` the bookmark of the following one. */
export function TaskList({ tasks, list, fields, total, next, isCertain }: {
  tasks: Task[]; list: ListName; fields: URLSearchParams; total: number; next: string; isCertain: boolean;
}) {
  const text = fields.get("q");
  const isLater = fields.has("after");
  const chosen = keyOf({ run: fields.get("run") ?? "", task: fields.get("task") ?? "" });
  const nothing = !isCertain ? "No task can be shown at the moment."
    : total > 0 ? "No further tasks on this page." : text ? <>No task in this list matches <bdi>{text}</bdi>.</>
    : fields.has("group") && list === "open" ? "No tasks for you in this group." : NOTHING[list];
  const size = text ? count(total, "match", "matches") : count(total, "task");
  return (
    <>
      <p class={tasks.length ? "soft size" : "empty"} role="status">
        {tasks.length ? `${tasks.length < total ? `${tasks.length} of ` : ""}${size}${isLater ? ", continued" : total < 2 ? "" : list === "done" ? ", newest first" : ", most urgent first"}` : nothing}
      </p>
      {tasks.length > 0 && <ul class="tasks">{tasks.map((task) => <TaskItem key={keyOf(task)} task={task} list={list} detail={detailOf(task, tasks)} isChosen={keyOf(task) === chosen} />)}</ul>}
      {(isLater || next) && (
        <nav class="pager" aria-label="Pages of tasks" onClick={() => scrollTo(0, 0)}>
          {isLater && <a class="button" href={linkTo({ after: undefined })}>First page</a>}
          {next && <a class="button" href={linkTo({ after: next })}>Next page</a>}
        </nav>
      )}
    </>
  );
}

/** Returns what a card says below the values of its run. If another card of the run would say the same, it says more. */
function detailOf(task: Task, all: Task[]): string {
  const hint = subjectOf(task) && task.hint !== subjectOf(task) ? task.hint : "";
  const alike = all.filter((other) => other !== task && other.run === task.run && other.title === task.title && other.hint.slice(0, VISIBLE_LENGTH) === task.hint.slice(0, VISIBLE_LENGTH));
  if (!alike.length) return hint;
  const own = task.resultTexts.filter((text) => !alike.every((other) => other.resultTexts.includes(text)));
  const hasTwin = alike.some((other) => other.group === task.group && other.resultTexts.join() === task.resultTexts.join());
  return [hasTwin && `No. ${task.task}`, ...own, hint].filter(Boolean).join(" · ");
}

function Badges({ task, list }: { task: Task; list: ListName }) {
  const isOpen = task.status !== "DONE";
  const isFree = list === "open" && !task.user;
  return (
    <>
      {isOpen && task.refusedAuthor && <span class="status bad">returned</span>}
      {isOpen && task.isSigned && <span class="status">to sign</span>}
      {task.repeatedAs && <span class="status bad">not accepted</span>}
      {task.isUnchecked && <span class="status wait">not checked yet</span>}
      {task.deputy ? <bdi class="status busy">for {task.user}</bdi> : list === "open" && task.user && <span class="status busy">yours</span>}
      {task.sender && <bdi class="status">{list === "handed" ? `with ${task.user}` : `from ${task.sender}`}</bdi>}
      {task.group && <bdi class={isFree ? "status" : "group"}>{task.group}{!isFree && ","}</bdi>}
    </>
  );
}

function TaskItem({ task, list, detail, isChosen }: { task: Task; list: ListName; detail: string; isChosen: boolean }) {
  return (
    <li>
      <a href={linkTo({ run: task.run, task: task.task })} aria-current={isChosen ? "true" : undefined} data-row>
        <strong><bdi>{title(task.title)}</bdi></strong>
        <span class="soft age">
          <Badges task={task} list={list} /> created <Ago at={task.since} />
        </span>
        {task.deadline && <span class="due"><bdi>{task.deadline.what}</bdi> <Until at={task.deadline.at} /></span>}
        <bdi class="about">{subjectOf(task) || task.hint}</bdi>
        {detail && <bdi class="detail">{detail}</bdi>}
      </a>
    </li>
  );
}
