// Hands a task to a colleague, and takes it back.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { useDraft } from "../drafts";
import { Fields } from "../fields";
import { Action, pressMainButton } from "../parts";
import { IfPermitted } from "../permitted";
import { find } from "../server";
import type { TaskDetails } from "./shapes";

interface Props { task: TaskDetails; user: string; handOver: (colleague: string) => Promise<unknown>; close: () => void }

export function HandOverForm({ task, user, handOver, close }: Props) {
  const draft = useDraft("hand-over");
  const form = useRef<HTMLFormElement>(null);
  useLayoutEffect(() => form.current?.querySelector("input")?.focus(), []);
  // A name that has answered no task of the group, and its spelling that has, if any.
  const [doubt, setDoubt] = useState<{ name: string; known: string } | null>(null);
  const name = draft.texts.colleague?.trim();
  const send = async (colleague: string) => {
    await handOver(colleague);
    draft.discard();
    close();
  };
  const check = async () => {
    if (!name) throw new Error("Enter the name of your colleague.");
    const { known } = await find<{ known: string }>("colleague", { run: task.run, task: task.task, name });
    if (known === name) await send(name);
    else setDoubt({ name, known });
  };
  const help = `The name with which your colleague logs in. Yours is ${user}. Only members of ${task.group} can open the task.`;
  const cancel = <button type="button" onClick={close}>Cancel</button>;
  return (
    <form class="hand-over" ref={form} onSubmit={pressMainButton}>
      <Fields draft={draft} fields={[{ name: "colleague", title: "Colleague", help, type: "ID", isRequired: true }]} />
      {doubt && doubt.name === name ? (
        <div>
          <p class="gaps" role="alert">
            Nobody named “<bdi>{name}</bdi>” has answered a task of <bdi>{task.group}</bdi> lately.{" "}
            {doubt.known ? <>Do you mean “<bdi>{doubt.known}</bdi>”?</> : "If that is not the exact login of a member, the task waits until you take it back."}
          </p>
          <p class="actions">
            {doubt.known && <Action isMain act={() => send(doubt.known)}>{`Hand it to ${doubt.known}`}</Action>}
            <Action act={() => send(name)}>{`Hand it to ${name} anyway`}</Action>
            {cancel}
          </p>
        </div>
      ) : <p class="actions"><Action isMain act={check}>Hand it over</Action>{cancel}</p>}
    </form>
  );
}

/** Tells the user who has the task that they have handed over. */
export function HandedOver({ task, takeBack }: { task: TaskDetails; takeBack: () => Promise<unknown> }) {
  return (
    <p class="actions" role="status">
      <strong>You have handed it to <bdi>{task.user}</bdi>.</strong>
      <IfPermitted to="answer"><Action act={takeBack}>Take it back</Action></IfPermitted>
    </p>
  );
}
