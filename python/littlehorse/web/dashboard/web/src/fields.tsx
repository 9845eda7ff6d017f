// Form fields for the types of the contract. The dashboard converts their text with the rules of `lh`.

import { useId, useRef } from "preact/hooks";
import type { Draft } from "./drafts";
import type { Value } from "./shapes";
import { inputTime, zone, zoneName } from "./text";

/** A field of a form. `value` is the saved value, or null if it has none. */
export interface FieldSpec { name: string; title: string; help: string; type: string; isRequired: boolean; value?: Value | null }

const HINTS: Record<string, string> = {
  JSON_OBJ: '{"key": "value"}', JSON_ARR: "[…]", BYTES: "base64", WF_RUN_ID: "id of a run", TIMESTAMP: "2026-12-24 14:30",
  STRUCT: '{"field": "value"}', MAP: '{"key": "value"}', ARRAY: "[…]",
};
// Text on one line. All other types have a text area, which grows with its content.
const ONE_LINE = ["ID", "INT", "DOUBLE", "WF_RUN_ID"];
const MODES: Record<string, "numeric" | "decimal"> = { INT: "numeric", DOUBLE: "decimal" };
// The format of the browser's calendar.
const CALENDAR_FORMAT = /^\d{4}-\d\d-\d\dT\d\d:\d\d/;
const LINE_LENGTH = 60;
const LINES_MAX = 20;

/** Returns the saved text of a field; null if it has no value. */
export function savedText({ type, value }: FieldSpec): string | null {
  if (!value || value.type === "null") return null;
  return type === "TIMESTAMP" ? inputTime(value.text) : value.text;
}

/** The fields of a form, with their saved values and the changes of the user. */
export function Fields({ fields, draft, isLocked }: { fields: FieldSpec[]; draft: Draft; isLocked?: boolean }) {
  return <>{fields.map((field) => <DraftEntry key={field.name} field={field} draft={draft} isLocked={isLocked ?? false} />)}</>;
}

function DraftEntry({ field, draft, isLocked }: { field: FieldSpec; draft: Draft; isLocked: boolean }) {
  zone.use();
  const saved = savedText(field);
  const typed = isLocked ? undefined : draft.texts[field.name];
  const enter = (text: string | null) => {
    // Browsers convert line ends, so those of the saved text are restored.
    const whole = text && saved?.includes("\r\n") ? text.replace(/\r?\n/g, "\r\n") : text;
    draft.enter(field.name, whole === saved ? undefined : whole);
  };
  return <Entry field={field} value={typed === undefined ? saved : typed} otherwise={saved === "" ? "" : null} enter={enter} isLocked={isLocked} />;
}

/** `otherwise` is the value of a field whose text the user has deleted. */
export function Entry({ field, value, enter, isLocked, otherwise = null }: {
  field: FieldSpec; value: string | null; enter: (text: string | null) => void; isLocked?: boolean; otherwise?: string | null;
}) {
  // Two forms of a page may have fields of the same name.
  const id = useId();
  const help = field.help ? `${id}-help` : undefined;
  const [kind = ""] = field.type.split(" ");
  const isProse = kind === "STR" || kind === "TEXT";
  const isOptional = !field.isRequired;
  const input = (event: { currentTarget: { value: string } }) => enter(event.currentTarget.value || otherwise);
  const text = value ?? "";
  const shared = {
    id, value: text, disabled: isLocked, required: field.isRequired, "aria-describedby": help, placeholder: HINTS[kind], onInput: input,
  };
  const below = field.help && <p class="soft" id={help}><bdi>{field.help}</bdi></p>;
  if (kind === "BOOL") {
    return (
      <fieldset class="field" disabled={isLocked} aria-describedby={help}>
        <legend><bdi>{field.title}</bdi>{isOptional && <span class="soft"> (optional)</span>}</legend>
        <div>
          {[["true", "Yes"], ["false", "No"]].map(([choice, word]) => (
            <label key={choice} class="choice">
              <input type="radio" name={id} value={choice} checked={value === choice} onChange={() => enter(choice!)} /> {word}
            </label>
          ))}
          {value !== null && !isLocked && <button type="button" class="quiet" onClick={() => enter(null)}>Clear</button>}
        </div>
        {below}
      </fieldset>
    );
  }
  const lines = text.split("\n").reduce((sum, line) => sum + 1 + Math.floor(line.length / LINE_LENGTH), 0);
  return (
    <div class="field">
      <label for={id}>
        <bdi>{field.title}</bdi>
        {isOptional && <span class="soft"> (optional)</span>}{kind === "TIMESTAMP" && <span class="soft"> {zoneName()}</span>}
      </label>
      {kind === "TIMESTAMP" ? <MomentInput shared={shared} enter={enter} />
        : kind === "SECRET" ? <input {...shared} type="password" autocomplete="off" />
        : ONE_LINE.includes(kind) ? <input {...shared} type="text" autocomplete="off" inputMode={MODES[kind]} />
        : <textarea {...shared} class={isProse ? "" : "code"} rows={Math.min(lines, LINES_MAX)} spellcheck={isProse} dir={isProse ? "auto" : undefined} />}
      {kind === "STR" && !text && !isLocked && (
        <button type="button" class="quiet empty-text" aria-pressed={value === ""} onClick={() => enter(value === "" ? null : "")}>Empty text</button>
      )}
      {below}
    </div>
  );
}

/** A date with a time, as text in any usual form. The calendar of the browser is an alternative. */
function MomentInput({ shared, enter }: { shared: { value: string; disabled: boolean | undefined }; enter: (text: string) => void }) {
  const calendar = useRef<HTMLInputElement>(null);
  const [chosen = ""] = CALENDAR_FORMAT.exec(shared.value.replace(" ", "T")) ?? [];
  return (
    <span class="moment">
      <input {...shared} type="text" autocomplete="off" />
      {!shared.disabled && <button type="button" aria-label="Open the calendar" onClick={() => calendar.current?.showPicker()}>…</button>}
      <input ref={calendar} type="datetime-local" tabIndex={-1} aria-hidden="true"
        value={chosen} onInput={(event) => enter(event.currentTarget.value.replace("T", " "))} />
    </span>
  );
}
