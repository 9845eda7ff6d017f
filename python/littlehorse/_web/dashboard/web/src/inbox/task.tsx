// One task of the inbox: what it is about, its form, its comments and its history.

import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { change, read, to } from "../address";
import { type Draft, type Texts, useDraftAt } from "../drafts";
import { answerText, Fields, type FieldSpec, Problem, savedText, Unstored } from "../fields";
import { isContainer } from "../forms/containers";
import { FileOwner } from "../forms/file";
import { describeUpload, isPlaceholder } from "../forms/uploads";
import { Action, Moment, Until, Waiting } from "../parts";
import { IfPermitted, useIsPermitted } from "../permitted";
import { ApiError, find, isConnectionError, runId, submit, useView, write } from "../server";
import { type Answer, complete, draftKey, fetchAnswered, isRefused, originOf, waitForCheck } from "./answers";
import { HandedOver, HandOverForm } from "./hand-over";
import { linkTo } from "./list";
import { Notes } from "./notes";
import type { Profile, SeenForm, Task, TaskDetails, TaskId } from "./shapes";
import { ChangedValues, CommentList, EarlierSignatures, ShownValues, SignatureRequest } from "./signatures";
import { subjectOf, summaryOf, title } from "./words";

const REFRESH_SECONDS = 5;
// Errors after which a task cannot be done, with the heading and the sentence for each.
const LOST: Record<string, [heading: string, text: string]> = {
  PERMISSION_DENIED: ["This task is not for you", "It belongs to another person or group."],
  NOT_FOUND: ["This task does not exist", "It may have been deleted, or the link is incomplete."],
};

interface Props {
  id: TaskId; user: string; profile: Profile;
  /** The answer to this task, while it is in the queue. */
  answer: Answer | undefined;
  openNext: (task: Task, summary: string[], isSent: boolean) => Promise<void>;
}

function messageOf({ run, task }: TaskId): object {
  return { wfRunId: runId(run), userTaskGuid: task };
}

function changeTask(id: TaskId, userId: string, action: "CLAIM" | "RELEASE" | "COMMENT" | "HAND_OVER", more: { comment?: string; colleague?: string } = {}): Promise<unknown> {
  return write("ChangeInboxTask", { id: messageOf(id), action, userId, ...more });
}

function seenForm({ since, fields, basis }: TaskDetails): SeenForm {
  return { since, fields, basis: basis.values, replaces: basis.digest };
}

export function TaskPanel({ id, user, profile, answer, openNext }: Props) {
  const { data, error } = useView<TaskDetails>("piece-of-work", { ...id }, REFRESH_SECONDS);
  const draft = useDraftAt(draftKey(id), [], data && seenForm(data));
  const heading = useRef<HTMLHeadingElement>(null);
  const mayAnswer = useIsPermitted("answer");
  // A run that is deleted and started again has tasks with the same ids. Input for the old task must not answer the new one.
  const lost = LOST[error?.reason ?? ""] ?? (data && data.since !== draft.basis?.since ? LOST.NOT_FOUND : undefined);
  useLayoutEffect(() => heading.current?.focus(), [Boolean(data), lost]);
  const back = <a class="back" href={linkTo({ run: undefined, task: undefined })}>All tasks</a>;
  if (lost) return <article>{back}<h1 ref={heading} tabIndex={-1}>{lost[0]}</h1><p>{lost[1]}</p><UnsentInput fields={draft.basis?.fields ?? []} draft={draft} /></article>;
  if (!data) return <article>{back}<Unloaded error={error} /></article>;
  const isQueued = answer !== undefined && !isRefused(answer);
  const isAvailable = mayAnswer && !data.refusal && (data.status === "UNASSIGNED" || (data.status === "ASSIGNED" && [data.user, data.deputy].includes(user)));
  return (
    <article>
      {back}
      <h1 ref={heading} tabIndex={-1}><bdi>{title(data.title)}</bdi></h1>
      <SignatureRequest task={data} />
      {data.description && <p class="description"><bdi>{data.description}</bdi></p>}
      <Returned task={data} user={user} />
      <ChangedValues task={data} />
      <Notes of={data.markdown} />
      {data.about.length > 0 && <ShownValues of={data.about} task={id} />}
      {data.signedAt && data.about.length > 0 && <p class="soft">{data.hasRecordedValues ? "These are the values that the signer saw." : "These are the present values. Those that the signer saw were not recorded."}</p>}
      <EarlierSignatures task={data} />
      {data.deadline && <p class="due">If it is not done by <Moment at={data.deadline.at} /> (<Until at={data.deadline.at} />), it <bdi>{data.deadline.what}</bdi>.</p>}
      {error && !isConnectionError(error) && <p class="trouble" role="alert">{error.message}</p>}
      <State task={data} user={user} profile={profile} />
      <FileOwner.Provider value={{ ...id }}>
        {isAvailable && !isQueued ? <TaskForm task={data} user={user} draft={draft} openNext={openNext} /> : (
          <>
            <UnsentInput fields={draft.basis!.fields} draft={draft} isKept={isQueued} />
            {!isQueued && !data.refusal && <form><Fields fields={data.fields} draft={draft} isLocked /></form>}
          </>
        )}
      </FileOwner.Provider>
      <Comments task={data} user={user} />
      <details>
        <summary>History</summary>
        <ol class="plain-list">{data.history.map((event, index) => <li key={index}><Moment at={event.time} /> <bdi>{event.text}</bdi></li>)}</ol>
        {profile.mayReadRuns && <p class="soft"><a href={to("run", { id: data.run })}>Open the workflow run</a></p>}
      </details>
    </article>
  );
}

function Unloaded({ error }: { error: ApiError | undefined }) {
  if (!error) return <Waiting />;
  return <><h1>This task cannot be opened now</h1><p>{isConnectionError(error) ? "It opens when the connection is back." : error.message}</p></>;
}

/** Says why a form has opened again. */
function Returned({ task, user }: { task: TaskDetails; user: string }) {
  if (!task.refusedAuthor) return null;
  const heading = task.refusedAuthor === user ? "Your answer was not accepted." : <>The answer of <bdi>{task.refusedAuthor}</bdi> was not accepted.</>;
  if (task.status === "DONE") return <p class="soft">This form had returned. <bdi>{task.reason}</bdi></p>;
  return <p class="trouble returned" role="alert"><strong>{heading}</strong>{"\n"}<bdi>{task.reason}</bdi></p>;
}

/** Marks the fields that the workflow has refused in the previous answer, until the user changes them. */
function withRefusal(draft: Draft, { problems }: TaskDetails): Draft {
  const changed = Object.keys(draft.texts).map((path) => path.replace(/\/?$/, "/"));
  const remaining = Object.entries(problems).filter(([path]) => !changed.some((one) => `${path}/`.startsWith(one) || one.startsWith(`${path}/`)));
  return { ...draft, problems: { ...Object.fromEntries(remaining), ...draft.problems } };
}

/** Says who has a task, or how it has ended, unless it is the user's own. */
function State({ task, user, profile }: { task: TaskDetails; user: string; profile: Profile }) {
  if (task.status === "DONE") {
    const name = <bdi>{task.user === user ? "you" : task.user}</bdi>;
    const signer = task.repeatedAs ? <p class="trouble">This answer by {name} was not accepted. <a href={linkTo({ task: task.repeatedAs })}>Open the returned form</a></p>
      : task.isUnchecked ? <p class="status wait"><span>Sent by {name}, not checked yet</span></p> : <p class="status good">{task.isSigned ? "Signed" : "Done"} by {name}</p>;
    return <>{signer}{task.actor && <p class="soft">Entered by <bdi>{task.actor}</bdi> on behalf of <bdi>{task.user}</bdi>.</p>}</>;
  }
  if (task.refusal) return <p role="status"><strong>A colleague must do this task.</strong> <bdi>{task.refusal}</bdi></p>;
  if (task.status === "CANCELLED") return <p class="notes">This task was cancelled. It needs no answer.</p>;
  if (task.deputy === user && task.sender !== user) return <p>You stand in for <bdi>{task.user}</bdi>, who is absent.</p>;
  if (task.sender === user) return <HandedOver task={task} takeBack={() => changeTask(task, user, "CLAIM")} />;
  if (task.sender && task.user === user) return <p><bdi>{task.sender}</bdi> has handed this task to you.</p>;
  if (task.status !== "ASSIGNED" || task.user === user) return null;
  const takeOver = () => write("AssignUserTaskRun", { userTaskRunId: messageOf(task), userId: user, overrideClaim: true, ...(task.group && { userGroup: task.group }) });
  return (
    <p class="actions" role="status">
      <strong>{task.isReturned ? <>It has returned to <bdi>{task.user}</bdi>.</> : task.deputy ? <><bdi>{task.deputy}</bdi> stands in for <bdi>{task.user}</bdi>.</> : <><bdi>{task.user}</bdi> is working on it.</>}</strong>
      {(task.isReturned || profile.mayActForOthers) && <IfPermitted to="answer"><Action act={task.isReturned ? () => changeTask(task, user, "CLAIM") : takeOver} ask={`Take it from ${task.user}?`}>Take it over</Action></IfPermitted>}
    </p>
  );
}

/** Throws an error that names the required fields without a value. Without a connection, the server cannot do that. */
function requireAll({ fields }: SeenForm, texts: Texts): void {
  const missing = fields.filter((field) => {
    const text = Object.hasOwn(texts, field.name) ? texts[field.name] : savedText(field);
    return field.isRequired && !isContainer(field) && text !== "" && !text?.trim();
  });
  if (!missing.length) return;
  const message = `${missing.map((field) => `“${field.title}”`).join(" and ")} ${missing.length === 1 ? "is" : "are"} needed.`;
  throw new ApiError("missing", message, 0, Object.fromEntries(missing.map(({ name }) => [name, "This is needed."])));
}

/** Presses the main button for Enter in a field of one line. Shift with Enter begins a second line of a text. */
function submitOnEnter(event: KeyboardEvent & { currentTarget: HTMLFormElement }): void {
  const isOneLine = (event.target as HTMLElement).matches("input:is([type=text], [type=password]), textarea[rows='1']:not(.lines, .code)");
  if (event.key !== "Enter" || !isOneLine || event.shiftKey || event.isComposing) return;
  event.preventDefault();
  // A key that is held down would answer the next task too.
  if (!event.repeat) event.currentTarget.querySelector<HTMLElement>("button.main")?.click();
}

/** Returns the field that a signer decides with a button: the only yes-or-no field of a signed form, if it is required. */
function decisionOf({ isSigned }: TaskDetails, { fields }: SeenForm): FieldSpec | undefined {
  const [first, second] = fields.filter(({ type }) => type === "BOOL");
  return isSigned && first?.isRequired && !second ? first : undefined;
}

/** Two buttons that sign. Neither is the main one, so Enter in a field decides nothing. */
function Decision({ field, draft, decide }: { field: FieldSpec; draft: Draft; decide: (text: string) => Promise<void> }) {
  const [yes, no] = /^(is_)?approved?$/.test(field.name) ? ["Approve and sign", "Reject and sign"] : ["Sign with Yes", "Sign with No"];
  const saved = savedText(field);
  return (
    <fieldset class="field decision">
      <legend><bdi>{field.title}</bdi></legend>
      <p class="actions"><Action act={() => decide("true")}>{yes}</Action><Action act={() => decide("false")}>{no}</Action></p>
      <p class="soft below"><Problem draft={draft} path={field.name} />{saved && `Filled in: ${answerText(field, saved)}. `}<bdi>{field.help}</bdi></p>
    </fieldset>
  );
}

/** The form of a task that is the user's, or that nobody has taken. Saving and completing it take it. */
function TaskForm({ task, user, draft, openNext }: { task: TaskDetails; draft: Draft<SeenForm> } & Pick<Props, "user" | "openNext">) {
  const id = { run: task.run, task: task.task };
  const [word, say] = useState("");
  const [isHandingOver, showHandOver] = useState(false);
  useEffect(() => {
    if (Object.keys(draft.texts).length) say("");
  }, [draft.texts]);
  const [isSaving, setSaving] = useState(false);
  const seen = draft.basis!;
  const isDeputy = task.deputy === user;
  const decision = decisionOf(task, seen);
  const send = async (texts: Texts) => {
    requireAll(seen, texts);
    // An answer may wait in the queue, where an upload could no longer complete it.
    if (Object.entries(texts).some(([path, text]) => isPlaceholder(text) && isFileAt(seen.fields, path))) throw new Error("A file has not been uploaded yet: wait for it, or choose it again.");
    return complete({ ...id, seen, user, texts, title: task.title, subject: subjectOf(task) });
  };
  const finish = async (decided: Texts = {}) => {
    const isSent = await draft.check(send({ ...draft.texts, ...decided }));
    if (!isSent) return openNext(task, [], false);
    // The confirmation shows the values as the server has understood them, if they arrive in time.
    const answered = await fetchAnswered(id);
    draft.discard();
    const saved = answered && await waitForCheck(answered);
    if (saved?.repeatedAs) return openReturned(saved);
    await openNext(saved ?? task, summaryOf(saved?.fields ?? []), true);
  };
  const save = async () => {
    const { texts } = draft;
    setSaving(true);
    try {
      await draft.check(submit("SaveUserTaskRunProgress", { userTaskRunId: messageOf(id), userId: user }, texts, originOf(seen)));
      const saved = await find<TaskDetails>("piece-of-work", id);
      // What the user has typed meanwhile still refers to the same basis.
      draft.rebase({ ...seen, replaces: saved.basis.digest });
      draft.discard(texts);
    } finally {
      setSaving(false);
    }
  };
  // The colleague gets what the user has entered.
  const handOver = async (colleague: string) => {
    if (Object.keys(draft.texts).length) await save();
    await changeTask(id, user, "HAND_OVER", { colleague });
  };
  const form = (
    <form onSubmit={(event) => event.preventDefault()} onKeyDown={submitOnEnter}>
      <Fields fields={seen.fields.filter((field) => field !== decision)} draft={withRefusal(draft, task)} />
      <Unstored draft={draft} />
      {task.isSigned && <p class="soft">You sign as <strong><bdi>{user}</bdi></strong>{isDeputy && <> on behalf of <bdi>{task.user}</bdi></>}. Your name, the time, your answer and the values above are recorded.</p>}
      {decision && <Decision field={decision} draft={draft} decide={(text) => finish({ [decision.name]: text })} />}
      <p class="actions">
        {!decision && <Action isMain act={() => finish()}>{task.isSigned ? "Sign" : "Done"}</Action>}
        {task.fields.length > (decision ? 1 : 0) && <Action act={save} done={() => say("Saved.")}>Save for later</Action>}
        {!task.user && <Action act={() => changeTask(id, user, "CLAIM")}>Take it</Action>}
        {task.user && task.group && !isDeputy && <Action act={() => changeTask(id, user, "RELEASE")} ask={`Give it back to ${task.group}?`}>Give it back</Action>}
        {task.group && !isDeputy && <button type="button" aria-expanded={isHandingOver} onClick={() => showHandOver(!isHandingOver)}>Hand over</button>}
        <span role="status" class="soft">{word}</span>
      </p>
      {!task.user && <p class="soft">Anyone in the group <bdi>{task.group}</bdi> can do this task. If you need a while, take it so that no colleague starts it too.</p>}
    </form>
  );
  const hasConflict = !isSaving && seen.replaces !== task.basis.digest;
  return <>{hasConflict && <Conflict task={task} draft={draft} />}{form}{isHandingOver && <HandOverForm task={task} user={user} handOver={handOver} close={() => showHandOver(false)} />}</>;
}

/** Shows a saved answer that the user's input is not based on, and lets the user choose between the two. */
function Conflict({ task, draft }: { task: TaskDetails; draft: Draft<SeenForm> }) {
  return (
    <section class="unsent" aria-label="The saved answer">
      <p role="alert"><strong>The saved answer has changed since you began.</strong> It is shown here, and yours is below.</p>
      <Fields fields={task.fields} draft={{ ...draft, problems: {} }} isLocked />
      <p class="actions">
        <button type="button" onClick={() => draft.discard()}>Use the saved answer</button>
        <button type="button" onClick={() => draft.rebase({ ...draft.basis!, replaces: task.basis.digest })}>Keep mine</button>
      </p>
    </section>
  );
}

/** Opens the form that has returned in place of a task, unless the user has opened something else meanwhile. */
function openReturned({ run, task, repeatedAs }: Task): void {
  const { page, fields } = read();
  if (page !== "inbox" || fields.get("run") !== run || fields.get("task") !== task) return;
  change({ task: repeatedAs });
  scrollTo(0, 0);
}

/** Returns whether a path of a draft leads to a file. */
function isFileAt(fields: FieldSpec[], path: string): boolean {
  const [name, ...parts] = path.split("/");
  const inner = (field: FieldSpec | undefined, part: string) => (field?.type === "LIST" ? field.parts?.[0] : field?.parts?.find((one) => one.name === part));
  return parts.reduce(inner, fields.find((one) => one.name === name))?.type === "FILE";
}

/** What the user has entered in a form that cannot be sent any more, or that `isKept` in the queue. */
function UnsentInput({ fields, draft, isKept }: { fields: TaskDetails["fields"]; draft: Draft; isKept?: boolean }) {
  const entries = Object.entries(draft.texts).flatMap(([name, text]) => {
    const field = fields.find((one) => one.name === name);
    const isSaved = field && savedText(field) === text;
    const label = field?.title ?? name.split("/").filter((part) => !/^\d+$/.test(part)).map(title).join(": ");
    return text === null || isSaved || name.endsWith("/") ? [] : [{ name, label, text: isFileAt(fields, name) ? describeUpload(text) : field ? answerText(field, text) : text }];
  });
  if (!entries.length) return null;
  return (
    <section class="unsent">
      <header class="row"><h2>What you entered</h2>{!isKept && <button type="button" onClick={() => draft.discard()}>Discard</button>}</header>
      <dl class="values">{entries.map(({ name, label, text }) => <div key={name}><dt><bdi>{label}</bdi></dt><dd><bdi>{text}</bdi></dd></div>)}</dl>
    </section>
  );
}

function Comments({ task, user }: { task: TaskDetails; user: string }) {
  const draft = useDraftAt(draftKey(task, "comment"));
  const send = async () => {
    const { texts } = draft;
    if (!texts.comment?.trim()) throw new Error("Write a comment first.");
    await changeTask(task, user, "COMMENT", { comment: texts.comment });
    draft.discard(texts);
  };
  const form = (
    <form onSubmit={(event) => event.preventDefault()}>
      <Fields draft={draft} fields={[{ name: "comment", title: "Your comment", help: task.isSigned ? "It is no part of the signature." : "", type: "TEXT", isRequired: true }]} />
      <Action act={send}>Comment</Action>
    </form>
  );
  // A signer must not take this box for a field of the answer.
  return (
    <section>
      <h2>Comments</h2>
      <CommentList of={task.comments} />
      <IfPermitted to="answer">{task.isSigned ? <details><summary>Write to your colleagues</summary>{form}</details> : form}</IfPermitted>
    </section>
  );
}
