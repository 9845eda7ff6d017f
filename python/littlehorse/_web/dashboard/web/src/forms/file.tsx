// A field for a file. The page never displays its text in a draft, which `uploads.ts` makes.

import { createContext } from "preact";
import { useContext, useId, useRef, useState } from "preact/hooks";
import type { Draft } from "../drafts";
import { type FieldSpec, type Placed, Problem, Title } from "../fields";
import { PRESENT } from "./containers";
import { Icon } from "../icons";
import { apiAddress, type QueryFields } from "../server";
import { addFile, describeUpload, isPlaceholder, maximumText, refusalOf, useUpload } from "./uploads";

/** The run and the task whose saved files the fields offer for download. Other forms than those of tasks offer none. */
export const FileOwner = createContext<QueryFields | null>(null);

/** The name of a file that keeps it. `enter` changes the record around the file, and null removes that record. */
interface Naming { name: string | undefined; recordPath: string; enter: (name: string | null) => void }

function contentOf(field: FieldSpec): FieldSpec {
  return field.isNamedFile ? field.parts!.find(({ name }) => name === "content")! : field;
}

interface SeveralFilesProps { list: FieldSpec; draft: Draft; /** Appends items to the list, and returns their paths. */ append: (count: number) => string[] }

/** A button that adds several files to a list at once. */
export function SeveralFiles({ list, draft, append }: SeveralFilesProps) {
  const [refusal, refuse] = useState("");
  const item = list.parts![0]!;
  if (contentOf(item).type !== "FILE") return null;
  const choose = (input: HTMLInputElement) => {
    const chosen = [...input.files!];
    const files = chosen.filter((file) => !refusalOf(file, contentOf(item)));
    refuse(chosen.map((file) => refusalOf(file, contentOf(item))).join(" ").trim());
    if (files.length) append(files.length).forEach((path, at) => {
      addFile(files[at]!, contentOf(item), item.isNamedFile ? `${path}/content` : path, draft);
      if (!item.isNamedFile) return;
      draft.enter(`${path}/name`, files[at]!.name);
      draft.enter(`${path}/`, PRESENT);
    });
    input.value = "";
  };
  return (
    <>
      <span class="button file-choice">
        <span aria-hidden="true">Choose files</span>
        <input type="file" multiple aria-label={`Choose files for ${list.title}`} onChange={(event) => choose(event.currentTarget)} />
      </span>
      {refusal && <bdi class="bad" role="alert">{refusal}</bdi>}
    </>
  );
}

/** A `File`, which the user sees as one field. */
export function NamedFileField({ field, path, draft, isLocked }: Placed) {
  const start = field.value ?? field.default;
  const isRemoved = !isLocked && draft.texts[`${path}/`] === null;
  const saved = isRemoved ? undefined : start?.parts;
  const enter = (name: string | null) => {
    if (name === null) draft.reset(path);
    else draft.enter(`${path}/name`, name);
    draft.enter(`${path}/`, name !== null ? PRESENT : start?.parts ? null : undefined);
  };
  const content = { ...contentOf(field), title: field.title, help: field.help, isRequired: field.isRequired, value: saved?.content ?? null };
  const name = (isLocked ? undefined : draft.texts[`${path}/name`]) ?? saved?.name?.text;
  return <FileField field={content} path={`${path}/content`} draft={draft} isLocked={isLocked} naming={{ name, recordPath: path, enter }} />;
}

export function FileField({ field, path, draft, isLocked, naming }: Placed & { naming?: Naming }) {
  const id = useId();
  const owner = useContext(FileOwner);
  const input = useRef<HTMLInputElement>(null);
  const [name, setName] = useState<string>();
  const [refusal, refuse] = useState("");
  const upload = isLocked ? undefined : draft.texts[path];
  const saved = upload === undefined && field.value?.text ? field.value : undefined;
  const absent = field.default?.text ? `Default: ${field.default.text}` : "No file";
  const hasFile = Boolean(upload || saved);
  const problemPath = path in draft.problems ? path : naming?.recordPath ?? path;
  const pending = useUpload(upload);
  const isSending = pending !== undefined && !pending.problem;
  const trouble = refusal || pending?.problem || (isPlaceholder(upload) && !pending ? "The upload was interrupted. Choose the file again." : "");
  const choose = () => {
    const [file] = input.current!.files!;
    if (!file) return;
    refuse(refusalOf(file, field));
    if (!refusalOf(file, field)) {
      addFile(file, field, path, draft);
      setName(file.name);
      naming?.enter(file.name);
    }
    // The same file can then be chosen again.
    if (input.current) input.current.value = "";
  };
  const remove = () => {
    pending?.abort.abort();
    if (naming) naming.enter(null);
    else draft.enter(path, field.value?.text ? null : undefined);
    input.current?.focus();
  };
  return (
    <div class="field file">
      <label for={isLocked ? undefined : id}><Title field={field} /></label>
      <p class="actions">
        {owner && saved?.bytes && <a class="button" href={apiAddress("download/form-file", { ...owner, field: path })} download><Icon name="download" />Download <bdi>{field.title}</bdi></a>}
        <bdi class={hasFile ? "file-name" : "file-name soft"}>{isSending ? `Adding ${pending.file.name}…` : upload ? describeUpload(upload, naming?.name ?? name) : !saved ? absent : naming?.name ? `${naming.name}: ${saved.text}` : saved.text}</bdi>
      </p>
      {isSending && !pending.isInline && <progress max={pending.file.size} value={pending.sentBytes} aria-label={`Upload of ${pending.file.name}`} />}
      {!isLocked && (
        <p class="actions">
          <span class="button file-choice">
            <span aria-hidden="true">{hasFile ? "Replace" : "Choose a file"}</span>
            <input ref={input} id={id} type="file" aria-describedby={`${id}-help`} aria-invalid={problemPath in draft.problems || undefined} onChange={choose} />
          </span>
          {hasFile && <button type="button" onClick={remove}>Remove</button>}
        </p>
      )}
      <p class="soft below" id={`${id}-help`}>
        {trouble && <bdi class="bad" role="alert">{trouble}</bdi>}<Problem draft={draft} path={problemPath} /><bdi>{field.help}</bdi>{!isLocked && ` At most ${maximumText(field)}.`}
      </p>
    </div>
  );
}
