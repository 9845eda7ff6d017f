// Hands a task to a colleague, and takes it back.

import { useLayoutEffect, useRef } from "preact/hooks";
import { useDraft } from "../drafts";
import { Fields } from "../fields";
import { Action, pressMainButton } from "../parts";
import type { TaskDetails } from "./shapes";

interface Props { task: TaskDetails; user: string; handOver: (colleague: string) => Promise<unknown>; close: () => void }

export function HandOverForm({ task, user, handOver, close }: Props) {
  const draft = useDraft("hand-over");
  const form = useRef<HTMLFormElement>(null);
  useLayoutEffect(() => form.current?.querySelector("input")?.focus(), []);
  const send = async () => {
    const colleague = draft.texts.colleague?.trim();
    if (!colleague) throw new Error("Enter the name of your colleague.");
    await handOver(colleague);
    draft.discard();
  };
  const help = `The name with which your colleague logs in. Yours is ${user}. Only members of ${task.group} can open the task.`;
  return (
    <form class="hand-over" ref={form} onSubmit={pressMainButton}>
      <Fields draft={draft} fields={[{ name: "colleague", title: "Colleague", help, type: "ID", isRequired: true }]} />
      <p class="actions"><Action isMain act={send} done={close}>Hand it over</Action><button type="button" onClick={close}>Cancel</button></p>
    </form>
  );
}

/** Tells the user who has the task that they have handed over. */
export function HandedOver({ task, takeBack }: { task: TaskDetails; takeBack: () => Promise<unknown> }) {
  return (
    <p class="actions" role="status">
      <strong>You have handed it to <bdi>{task.user}</bdi>.</strong>
      <Action act={takeBack}>Take it back</Action>
    </p>
  );
}
