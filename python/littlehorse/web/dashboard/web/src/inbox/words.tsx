// Names tasks and answers in the words of people who know nothing about workflows.

import type { FieldSpec } from "../fields";
import { inputTime } from "../text";
import type { Task, TaskId } from "./shapes";

export function keyOf({ run, task }: TaskId): string {
  return `${run} ${task}`;
}

/** Returns `Inspect parcel` for `inspect-parcel`. */
export function title(name: string): string {
  const words = name.replace(/[-_]+/g, " ").trim();
  return words.charAt(0).toUpperCase() + words.slice(1);
}

/** Returns the values that identify what a task is about. */
export function subjectOf(task: Task): string {
  return task.about.map(({ value }) => value.text).join(" · ");
}

export function TaskName({ form, subject }: { form: string; subject: string }) {
  return <><bdi>{title(form)}</bdi>{subject && <> for <bdi>{subject}</bdi></>}</>;
}

/** Formats the text of a field. */
export function answerText({ type }: FieldSpec, text: string): string {
  if (type === "BOOL") return text === "true" ? "Yes" : "No";
  return text || "“”";
}

const SUMMARY_LENGTH_MAX = 60;

/** Returns the beginning of each saved value of a form. */
export function summaryOf(fields: FieldSpec[]): string[] {
  return fields.flatMap((field) => {
    if (!field.value) return [];
    const text = field.type === "TIMESTAMP" ? inputTime(field.value.text) : answerText(field, field.value.text);
    return text.length > SUMMARY_LENGTH_MAX ? `${text.slice(0, SUMMARY_LENGTH_MAX)}…` : text;
  });
}
