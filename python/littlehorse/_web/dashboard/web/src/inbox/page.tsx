// The page "Inbox": user tasks, for people without knowledge of workflows.

import { useEffect, useRef, useState } from "preact/hooks";
import { change, read, to } from "../address";
import { Blank, Trouble, Waiting } from "../parts";
import { type ApiError, find, isCached, isConnectionError, useConnection, useLogin } from "../server";
import { useListView } from "../steady";
import { isAccepted, unlessSlow, useOwnAnswers } from "./answers";
import { Filters, listOf, Tabs, TaskList } from "./list";
import { type Completion, Confirmation, Outage, RefusedAnswers, WaitingAnswers } from "./notices";
import type { Inbox, Profile, Task } from "./shapes";
import { TaskPanel } from "./task";
import { canChooseUser, UserForm, useProfile, useUser } from "./user";
import { keyOf } from "./words";

// The next tasks are loaded in advance, so that a user can continue without a connection.
const AHEAD = 5;
// The server reads all open tasks of the user's groups for each list.
const REFRESH_SECONDS = 10;

export function InboxPage({ fields }: { fields: URLSearchParams }) {
  const { data: profile, error } = useProfile();
  // Drafts belong to a login.
  const { isLoading } = useLogin();
  if (profile && !isLoading) return <UserInbox fields={fields} profile={profile} />;
  return error && isConnectionError(error) ? <><h1>Your tasks</h1><Outage hasData={false} /><details><summary>Details</summary><bdi>{error.message}</bdi></details></> : <Blank error={error} />;
}

function UserInbox({ fields, profile }: { fields: URLSearchParams; profile: Profile }) {
  const { user, groups } = useUser(profile);
  const [isEditing, edit] = useState(false);
  if (!user || isEditing) return <UserForm user={user} profile={profile} done={() => edit(false)} />;
  return <Desk key={`${read().tenant} ${user}`} fields={fields} profile={profile} user={user} groups={groups} editUser={() => edit(true)} />;
}

function Desk({ fields, profile, user, groups, editUser }: { fields: URLSearchParams; profile: Profile; user: string; groups: string[]; editUser: () => void }) {
  const list = listOf(fields);
  const [text, group, after] = [fields.get("q") ?? "", fields.get("group") ?? "", fields.get("after") ?? ""];
  const query = { user, group: group || groups, list, text };
  const { data, newest, error } = useListView<Inbox>("inbox", { ...query, after }, REFRESH_SECONDS);
  // Tabs and filters stay as they are while another list loads.
  const latest = useRef(data);
  const known = (latest.current = data ?? latest.current);
  const { trouble } = useConnection();
  const waiting = useOwnAnswers().filter(({ tenant }) => tenant === read().tenant);
  const answerTo = (task: Task) => waiting.find((answer) => keyOf(answer) === keyOf(task));
  const isAnswered = (task: Task) => task.status !== "DONE" && (isAccepted(task) || answerTo(task) !== undefined);
  const tasks = (data?.[list] ?? []).filter((task) => !isAnswered(task));
  // The server still counts tasks whose answers it has not received, or had not when it made this list.
  const answered = (newest?.[list] ?? []).filter(isAnswered);
  const mine = known ? known.counts.mine - answered.filter((task) => task.user).length : 0;
  const open = known ? known.counts.mine + known.counts.free - answered.length : 0;
  const size = (tasks: number) => (tasks > 0 ? `${tasks.toLocaleString("en")}${known?.isPartial ? "+" : ""}` : undefined);
  const isCertain = data !== undefined && !data.isPartial && !trouble && !error;
  usePreloading(list === "done" || list === "handed" ? [] : tasks);

  const chosen = fields.get("task") ? { run: fields.get("run") ?? "", task: fields.get("task")! } : undefined;
  const [last, setLast] = useState<Completion>();
  // The confirmation belongs to the task that followed, or to the list if none did.
  const isConfirming = last !== undefined && (last.next && keyOf(last.next)) === (chosen && keyOf(chosen));
  useEffect(() => {
    if (!isConfirming) setLast(undefined);
  }, [chosen && keyOf(chosen)]);
  /** Opens the most urgent remaining task. The list on the page may be some seconds old, so it is loaded again. */
  const openNext = async (task: Task, summary: string[], isSent: boolean) => {
    const nextList = list === "done" || list === "handed" ? "open" : list;
    const fresh = isSent ? await unlessSlow(find<Inbox>("inbox", { ...query, list: nextList }).catch(() => undefined), undefined) : undefined;
    const candidates = fresh?.[nextList] ?? tasks.filter((one) => one.status !== "DONE" && isCached("piece-of-work", { run: one.run, task: one.task }));
    const next = candidates.find((one) => keyOf(one) !== keyOf(task) && !isAnswered(one));
    // The user may have opened something else meanwhile.
    const now = read();
    if (now.page !== "inbox" || now.fields.get("run") !== task.run || now.fields.get("task") !== task.task) return;
    setLast({ task, summary, next });
    change({ run: next?.run, task: next?.task, ...(fresh && { list: nextList, after: undefined }) });
    scrollTo(0, 0);
  };
  return (
    <div class={chosen ? "desk open" : "desk"}>
      <div class="news">
        <Outage hasData={known !== undefined} />
        <WaitingAnswers of={waiting} />
        <RefusedAnswers confirmed={isConfirming ? last.task : undefined} />
        <div role="status">{isConfirming && <Confirmation of={last} answer={answerTo(last.task)} left={{ tasks: open, isCertain, group }} />}</div>
      </div>
      <div class="pile">
        <header class="row">
          <h1>Your tasks</h1>
          {canChooseUser(profile) && <button type="button" class="quiet" onClick={editUser}><bdi>{user}</bdi></button>}
        </header>
        {error?.reason === "PERMISSION_DENIED" && profile.isClerk ? <NoAccess profile={profile} /> : (
          <>
            <Tabs list={list} sizes={{ open: size(open), mine: size(mine) }} />
            <Filters text={text} group={group} groups={known?.groups ?? []} />
            {data?.isPartial && <p class="notes">Some tasks cannot be loaded at the moment, so this list may be incomplete.</p>}
            {profile.hasOmittedGroups && <p class="notes">Your login does not name all your groups, so tasks may be missing. Tell your administrator.</p>}
            <ListProblem error={error} hasData={data !== undefined} />
            {data && <TaskList tasks={tasks} list={list} fields={fields} total={data.matches - answered.length} next={data.next} isCertain={isCertain} />}
            <p class="soft"><a href={to("personal", { name: user === profile.user ? undefined : user })}>Messages and absence</a></p>
          </>
        )}
      </div>
      <div class="work">
        {chosen ? <TaskPanel key={keyOf(chosen)} id={chosen} user={user} profile={profile} answer={waiting.find((answer) => keyOf(answer) === keyOf(chosen))} openNext={openNext} />
          : tasks.length > 0 && <p class="soft">Choose a task.</p>}
      </div>
    </div>
  );
}

/** Loads the forms of the first tasks, unless they are loaded. */
function usePreloading(tasks: Task[]): void {
  const first = tasks.slice(0, AHEAD + 1);
  const { trouble } = useConnection();
  useEffect(() => {
    for (const { run, task } of trouble ? [] : first) {
      // A task that fails to load shows its error when it is opened.
      if (!isCached("piece-of-work", { run, task })) find("piece-of-work", { run, task }).catch(() => undefined);
    }
  }, [first.map(keyOf).join(), Boolean(trouble)]);
}

function ListProblem({ error, hasData }: { error: ApiError | undefined; hasData: boolean }) {
  if (error && isConnectionError(error)) return hasData ? null : <p class="empty">This list appears when the connection is back.</p>;
  return hasData ? <Trouble error={error} /> : <Waiting error={error} />;
}

/** Says what an administrator needs to know in order to give a person access. */
function NoAccess({ profile: { user, tokenGroups } }: { profile: Profile }) {
  return (
    <p class="notes">
      You have no access to tasks yet. Ask your administrator, and mention that you are logged in as <bdi>{user}</bdi>
      {tokenGroups.length ? <> with the groups <bdi>{tokenGroups.join(", ")}</bdi></> : " without any group"}.
    </p>
  );
}
