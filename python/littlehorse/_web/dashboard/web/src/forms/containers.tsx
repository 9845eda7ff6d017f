// Fields that consist of other fields: records, lists, and unions of several types.

import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { answerText, Entry, Field, type FieldSpec, type FieldValue, type Placed, Problem, textOf, Title } from "../fields";
import { type ApiError, switchView } from "../server";
import { SeveralFiles } from "./file";

// The parts of a record that has a value. Those of a list are its positions, and that of a union its member.
export const PRESENT = "all";

export function isContainer({ parts }: FieldSpec): boolean {
  return parts !== undefined;
}

/** Returns the texts of all fields in a value. */
export function leafTexts(field: FieldSpec, value: FieldValue | null | undefined): string[] {
  if (!field.parts) return [textOf(field.type, value)].flatMap((text) => (text === null ? [] : answerText(field, text)));
  return Object.entries(value?.parts ?? {}).flatMap(([name, part]) => {
    const spec = field.type === "LIST" ? field.parts![0] : field.parts!.find((one) => one.name === name);
    return spec ? leafTexts(spec, part) : [];
  });
}

/** A container, with the value from which the user starts, the names of its present parts, and a way to change these. */
interface Opened extends Placed { start: FieldValue | null | undefined; shape: string | null; reshape: (shape: string | null) => void }

export function Container(placed: Placed) {
  const { field, path, draft, isLocked, form } = placed;
  const id = useId();
  const box = useRef<HTMLFieldSetElement>(null);
  const start = field.value ?? field.default;
  const json = isLocked ? undefined : draft.texts[path];
  const typed = isLocked ? undefined : draft.texts[`${path}/`];
  const hasValue = start ? start.type !== "null" : field.isRequired && field.type === "RECORD";
  const shape = typed !== undefined ? typed : !hasValue ? null : field.type === "RECORD" ? PRESENT : Object.keys(start?.parts ?? {}).join();
  // The pressed button may be gone. The focus goes to the part that was added, or else to the container's own button.
  const focus = useRef<string>(undefined);
  useLayoutEffect(() => {
    const target = focus.current && (box.current?.querySelector(`:scope > ${focus.current} :is(input, textarea, select, button)`) ?? box.current?.querySelector(":scope > .actions button"));
    focus.current = undefined;
    if (target) (target as HTMLElement).focus();
  });
  const reshape = (next: string | null) => {
    const hasGrown = next !== null && next.length > (shape ?? "").length;
    if (field.type !== "UNION") focus.current = hasGrown ? ".parts > :is(.item:last-child, .field)" : ".actions";
    draft.enter(`${path}/`, next);
  };
  // If the other view cannot show the input, this one stays and says why.
  const refuse = ({ fields = {}, message }: ApiError) => Promise.reject({ fields: Object.keys(fields).length ? fields : { [path]: message } });
  const switchOver = () => void draft.check(draft.convert(path, (texts) => switchView(form!, path, texts)).catch(refuse)).catch(() => {});
  const isInvalid = path in draft.problems;
  if (typeof json === "string") {
    return (
      <Entry field={{ ...field, type: "JSON", default: null }} value={json} otherwise="" enter={(text) => draft.enter(path, text)} isInvalid={isInvalid} problem={<Problem draft={draft} path={path} />}>
        <button type="button" class="quiet corner" onClick={switchOver}>Use fields</button>
      </Entry>
    );
  }
  const opened = { ...placed, start, shape, reshape };
  return (
    <fieldset ref={box} class="field container" disabled={isLocked} aria-describedby={field.help || isInvalid ? id : undefined}>
      <legend><Title field={field} /></legend>
      {(field.help || isInvalid) && <p class="soft below" id={id}><Problem draft={draft} path={path} /><bdi>{field.help}</bdi></p>}
      {field.type === "LIST" ? <Items {...opened} /> : field.type === "UNION" ? <Member {...opened} /> : <RecordParts {...opened} />}
      {form && <button type="button" class="quiet corner" onClick={switchOver}>Use JSON</button>}
    </fieldset>
  );
}

function Part({ of: { path, draft, isLocked, start }, spec, name = spec.name }: { of: Opened; spec: FieldSpec; name?: string }) {
  return <Field field={{ ...spec, value: start?.parts?.[name] ?? null }} path={`${path}/${name}`} draft={draft} isLocked={isLocked} />;
}

function RecordParts(opened: Opened) {
  const { field, shape, reshape, isLocked } = opened;
  const isRemovable = field.offersNull || !(field.isRequired || field.default?.parts);
  return (
    <>
      {shape !== null && <div class="parts">{field.parts!.map((spec) => <Part key={spec.name} of={opened} spec={spec} />)}</div>}
      {(isRemovable || shape === null) && !isLocked && (
        <p class="actions">
          <button type="button" aria-label={`${shape === null ? "Add" : "Remove"} ${field.title}`} onClick={() => reshape(shape === null ? PRESENT : null)}>{shape === null ? "Add" : "Remove"}</button>
        </p>
      )}
    </>
  );
}

/** An item keeps its number in the draft when others are removed. Those of saved items are their positions. */
function Items(opened: Opened) {
  const { field, path, draft, start, shape, reshape, isLocked } = opened;
  const numbers = shape ? shape.split(",") : [];
  const append = (count: number) => {
    const first = Math.max(-1, ...[...numbers, ...Object.keys(start?.parts ?? {})].map(Number)) + 1;
    const added = Array.from({ length: count }, (_, at) => first + at);
    reshape([...numbers, ...added].join());
    return added.map((number) => `${path}/${number}`);
  };
  const remove = (number: string) => {
    draft.reset(`${path}/${number}`);
    reshape(numbers.filter((one) => one !== number).join() || (start?.parts ? "" : null));
  };
  return (
    <>
      {numbers.length > 0 && (
        <div class="parts">
          {numbers.map((number, index) => {
            const title = `${field.parts![0]!.title} ${index + 1}`;
            return (
              <div key={number} class="item">
                <Part of={opened} spec={{ ...field.parts![0]!, title }} name={number} />
                {!isLocked && <button type="button" class="quiet" aria-label={`Remove ${title} of ${field.title}`} onClick={() => remove(number)}>×</button>}
              </div>
            );
          })}
        </div>
      )}
      {!isLocked && (
        <p class="actions">
          <button type="button" aria-label={`Add to ${field.title}`} onClick={() => append(1)}>Add</button>
          <SeveralFiles list={field} draft={draft} append={append} />
          {!numbers.length && !field.needsItems && (field.offersNull || !field.default?.parts) && (
            <label class="choice"><input type="checkbox" checked={shape === ""} onChange={() => draft.enter(`${path}/`, shape === null ? "" : null)} /> No items</label>
          )}
        </p>
      )}
    </>
  );
}

function Member(opened: Opened) {
  const { field, shape, reshape, path, draft } = opened;
  const member = field.parts!.find(({ name }) => name === shape);
  return (
    <>
      <select aria-label={`Kind of ${field.title}`} aria-invalid={path in draft.problems || undefined} value={shape ?? ""} onChange={(event) => reshape(event.currentTarget.value || null)}>
        {(!member || field.offersNull || !(field.isRequired || field.default?.parts)) && <option value="" label=" " />}
        {field.parts!.map(({ name, title }) => <option key={name} value={name}>{title}</option>)}
      </select>
      {member && <Part key={member.name} of={opened} spec={member} />}
    </>
  );
}
