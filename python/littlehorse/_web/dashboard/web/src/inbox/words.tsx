// Names tasks and answers in the words of people who know nothing about workflows.

import type { FieldSpec } from "../fields";
import { leafTexts } from "../forms/containers";
import type { Task, TaskId } from "./shapes";

export function keyOf({ run, task }: TaskId): string {
  return `${run} ${task}`;
}

const ABBREVIATIONS = /\b(bic|iban|id|pdf|sku|url|vat)\b/g;

/** Returns `Inspect parcel` for `inspect-parcel`. */
export function title(name: string): string {
  const words = name.replace(/[-_.]+/g, " ").trim().replace(ABBREVIATIONS, (word) => word.toUpperCase());
  return words.charAt(0).toUpperCase() + words.slice(1);
}

/** Returns `Number` for `req.number`. The variable stays in the label if another value would get the same one. */
export function labelOf(path: string, all: string[]): string {
  const fieldOf = (one: string) => one.replace(/^[^.]*\.(?!\d)/, "");
  return title(all.some((other) => other !== path && fieldOf(other) === fieldOf(path)) ? path : fieldOf(path));
}

/** As on a card. The page of a signed form has more values. */
const SUBJECT_VALUES_MAX = 4;

/** Returns the values that identify what a task is about. */
export function subjectOf(task: Task): string {
  return task.about.slice(0, SUBJECT_VALUES_MAX).map(({ value }) => value.text).join(" · ");
}

export function TaskName({ form, subject }: { form: string; subject: string }) {
  return <><bdi>{title(form)}</bdi>{subject && <> for <bdi>{subject}</bdi></>}</>;
}

const SUMMARY_LENGTH_MAX = 60;

/** Returns the beginning of each saved value of a form. */
export function summaryOf(fields: FieldSpec[]): string[] {
  return fields.flatMap((field) => {
    const text = leafTexts(field, field.value).join(", ");
    if (!text) return [];
    return text.length > SUMMARY_LENGTH_MAX ? `${text.slice(0, SUMMARY_LENGTH_MAX)}…` : text;
  });
}
