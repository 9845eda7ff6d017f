// The fields of forms. The dashboard derives them from a schema, and converts their texts with the rules of `lh`.

import { useId, useRef } from "preact/hooks";
import type { Draft } from "./drafts";
import { Container, isContainer } from "./forms/containers";
import { FileField, NamedFileField } from "./forms/file";
import { Icon } from "./icons";
import type { QueryFields } from "./server";
import type { Value } from "./shapes";
import { dateForm, decimalMark, inputTime, zone, zoneName } from "./text";

/** The value of a container also has those of its parts, by name or position. A file has its description and its size. */
export interface FieldValue extends Value { parts?: Record<string, FieldValue>; bytes?: number }

/** A field of a form (see `dashboard/forms/fields.py`). `value` is the saved value, or null if it has none. */
export interface FieldSpec {
  name: string; title: string; help: string; type: string; isRequired: boolean; value?: FieldValue | null;
  default?: FieldValue | null; choices?: string[]; parts?: FieldSpec[];
  /** Whether null is a value of its own, because an empty field means something else. */
  offersNull?: boolean;
  /** A list or a map that must not be empty. */
  needsItems?: boolean;
  /** The maximum size of a file. */
  bytesMax?: number;
  /** Only if a file may be uploaded: the room of its form for files inside values, and the sizes of the saved ones by path. */
  inline?: { bytesMax: number; saved: Record<string, number> };
  /** It is a record of a `name` and a `content`, which one upload fills in together. */
  isNamedFile?: boolean;
}

const HINTS: Record<string, string> = {
  JSON_OBJ: '{"key": "value"}', JSON_ARR: "[…]", BYTES: "base64", WF_RUN_ID: "id of a run", TIMESTAMP: `${dateForm()} HH:MM`,
  STRUCT: '{"field": "value"}', MAP: '{"key": "value"}', ARRAY: "[…]", JSON: "JSON", DATE: dateForm(), TIME: "HH:MM", DURATION: "such as 1h 30min",
  WRITTEN_TIME: `${dateForm()} HH:MM`,
};
// Text on one line. All other types have a text area, which grows with its content.
const ONE_LINE = ["ID", "LINE", "INT", "DOUBLE", "DECIMAL", "TIME", "DURATION", "WF_RUN_ID"];
const PROSE = ["STR", "TEXT", "LINES"];
const MODES: Record<string, "numeric" | "decimal"> = { INT: "numeric", DOUBLE: "decimal", DECIMAL: "decimal" };
// The types of the browser's calendar, and their formats.
const CALENDARS: Record<string, ["date" | "datetime-local", RegExp]> = {
  DATE: ["date", /^\d{4}-\d\d-\d\d/], TIMESTAMP: ["datetime-local", /^\d{4}-\d\d-\d\dT\d\d:\d\d/],
  WRITTEN_TIME: ["datetime-local", /^\d{4}-\d\d-\d\dT\d\d:\d\d/],
};
const LINE_LENGTH = 60;
const LINES_MAX = 20;
// More choices are in a list that opens.
const RADIOS_MAX = 5;

/** Returns a value as the user would type it; null if there is none. */
export function textOf(type: string, value: Value | null | undefined): string | null {
  if (!value || value.type === "null") return null;
  if (MODES[type] === "decimal") return value.text.replace(".", decimalMark());
  return type === "TIMESTAMP" ? inputTime(value.text) : value.text;
}

/** Returns the saved text of a field; null if it has no value. */
export function savedText({ type, value }: FieldSpec): string | null {
  return textOf(type, value);
}

/** Formats the text of a field for reading. */
export function answerText({ type }: FieldSpec, text: string): string {
  if (type === "BOOL") return text === "true" ? "Yes" : "No";
  return text || "“”";
}

/** The fields of a form, with their saved values and the changes of the user. With the parameters of the `form`, a container may be JSON. */
export function Fields({ fields, draft, isLocked = false, form }: { fields: FieldSpec[]; draft: Draft; isLocked?: boolean; form?: QueryFields }) {
  return <>{fields.map((field) => <Field key={field.name} field={field} path={field.name} draft={draft} isLocked={isLocked} form={form} />)}</>;
}

/** A field with its place in the draft. The text at `path/` says which parts it has, and is null if its value is null. */
export interface Placed { field: FieldSpec; path: string; draft: Draft; isLocked: boolean; form?: QueryFields }

export function Field(placed: Placed) {
  zone.use();
  const { field, path, draft, isLocked } = placed;
  if (field.isNamedFile) return <NamedFileField {...placed} />;
  if (isContainer(field)) return <Container {...placed} />;
  if (field.type === "FILE") return <FileField {...placed} />;
  const saved = savedText(field);
  const texts = isLocked ? {} : draft.texts;
  const isNull = field.offersNull && (`${path}/` in texts || (field.value?.type === "null" && !(path in texts)));
  const enter = (text: string | null) => {
    // Browsers convert line ends, so those of the saved text are restored.
    const whole = text && saved?.includes("\r\n") ? text.replace(/\r?\n/g, "\r\n") : text;
    draft.reset(path);
    if (whole !== saved || field.value?.type === "null") draft.enter(path, whole);
  };
  const setNull = () => {
    draft.reset(path);
    draft.enter(isNull ? path : `${path}/`, null);
  };
  return (
    <Entry field={isNull ? { ...field, default: null } : field} value={isNull ? null : texts[path] === undefined ? saved : texts[path]}
      otherwise={saved === "" ? "" : null} enter={enter} isLocked={isLocked} problem={<Problem draft={draft} path={path} />} isInvalid={path in draft.problems}>
      {field.offersNull && <label class="choice"><input type="checkbox" checked={isNull} disabled={isLocked} onChange={setNull} /> No value</label>}
    </Entry>
  );
}

/** Says why the server has refused a field. */
export function Problem({ draft, path }: { draft: Draft; path: string }) {
  return path in draft.problems ? <span class="bad" data-problem={draft.id}><bdi>{draft.problems[path]}</bdi></span> : null;
}

/** Warns that a draft would not outlast its page. */
export function Unstored({ draft }: { draft: Draft }) {
  return draft.isStored ? null : <p class="gaps" role="status">This browser cannot store what you have entered. Send or save it before you close or reload this page.</p>;
}

export function Title({ field }: { field: FieldSpec }) {
  return <><bdi>{field.title}</bdi>{!field.isRequired && <span class="soft"> (optional)</span>}</>;
}

interface EntryProps {
  field: FieldSpec; value: string | null; enter: (text: string | null) => void; isLocked?: boolean;
  /** The value of a field whose text the user has deleted. */
  otherwise?: string | null;
  isInvalid?: boolean; problem?: preact.ComponentChildren; children?: preact.ComponentChildren;
}

export function Entry({ field, value, enter, isLocked, otherwise = null, isInvalid, problem, children }: EntryProps) {
  // Two forms of a page may have fields of the same name.
  const id = useId();
  const [kind = ""] = field.type.split(" ");
  const preset = textOf(kind, field.default);
  const help = [field.help, preset && `Default: ${answerText(field, preset)}`].filter(Boolean).join(" ");
  const state = { disabled: isLocked, "aria-describedby": help || isInvalid ? `${id}-help` : undefined, "aria-invalid": isInvalid || undefined };
  const below = <>{(help || isInvalid) && <p class="soft below" id={`${id}-help`}>{problem}<bdi>{help}</bdi></p>}{children}</>;
  const choices = kind === "BOOL" ? ["true", "false"] : field.choices;
  if (choices && choices.length <= RADIOS_MAX) {
    return (
      <fieldset class="field" role={isInvalid ? "radiogroup" : undefined} {...state}>
        <legend><Title field={field} /></legend>
        <div>
          {choices.map((choice) => (
            <label key={choice} class="choice">
              <input type="radio" name={id} value={choice} checked={(value ?? preset) === choice} onChange={() => enter(choice)} /> <bdi>{answerText(field, choice)}</bdi>
            </label>
          ))}
          {value !== null && preset === null && !isLocked && <button type="button" class="quiet" onClick={() => enter(null)}>Clear</button>}
        </div>
        {below}
      </fieldset>
    );
  }
  const text = value ?? "";
  const input = (event: { currentTarget: { value: string } }) => enter(event.currentTarget.value || otherwise);
  const shared = { id, ...state, value: text, required: field.isRequired, placeholder: preset ?? HINTS[kind], onInput: input };
  const isProse = PROSE.includes(kind);
  const lines = text.split("\n").reduce((sum, line) => sum + 1 + Math.floor(line.length / LINE_LENGTH), 0);
  return (
    <div class="field">
      <label for={id}><Title field={field} />{kind === "TIMESTAMP" && <span class="soft"> {zoneName()}</span>}</label>
      {choices ? (
        <select id={id} {...state} value={choices.indexOf((value ?? preset)!)} onChange={(event) => enter(choices[Number(event.currentTarget.value)] ?? null)}>
          {preset === null && <option value={-1} label=" " />}
          {choices.map((choice, index) => <option key={choice} value={index}>{answerText(field, choice)}</option>)}
        </select>
      ) : kind in CALENDARS ? <MomentInput kind={kind} shared={shared} enter={enter} />
        : kind === "SECRET" ? <input {...shared} type="password" autocomplete="off" />
        : ONE_LINE.includes(kind) && !text.includes("\n") ? <input {...shared} type="text" autocomplete="off" inputMode={MODES[kind]} />
        : <textarea {...shared} class={kind === "LINES" ? "lines" : isProse ? "" : "code"} rows={Math.min(lines, LINES_MAX)} spellcheck={isProse} dir={isProse ? "auto" : undefined} />}
      {["STR", "LINE", "LINES"].includes(kind) && !text && !isLocked && preset !== "" && (
        <button type="button" class="quiet empty-text" aria-pressed={value === ""} onClick={() => enter(value === "" ? null : "")}>Empty text</button>
      )}
      {below}
    </div>
  );
}

/** A date, or one with a time, as text in any usual form. The calendar of the browser is an alternative. */
function MomentInput({ kind, shared, enter }: { kind: string; shared: { value: string; disabled: boolean | undefined }; enter: (text: string | null) => void }) {
  const calendar = useRef<HTMLInputElement>(null);
  const [type, format] = CALENDARS[kind]!;
  const [chosen = ""] = format.exec(shared.value.replace(" ", "T")) ?? [];
  // The label of such a field names no zone, so the calendar keeps the offset in its text.
  const [offset = ""] = (kind === "WRITTEN_TIME" && /(?:Z|[+-]\d\d:\d\d)$/.exec(shared.value)) || [];
  const choose = (value: string) => enter(value ? value.replace("T", " ") + offset : null);
  return (
    <span class="moment">
      <input {...shared} type="text" autocomplete="off" />
      {!shared.disabled && <button type="button" aria-label="Open the calendar" onClick={() => calendar.current?.showPicker()}><Icon name="calendar" /></button>}
      <input ref={calendar} type={type as "date"} tabIndex={-1} aria-hidden="true"
        value={chosen} onInput={(event) => choose(event.currentTarget.value)} />
    </span>
  );
}
