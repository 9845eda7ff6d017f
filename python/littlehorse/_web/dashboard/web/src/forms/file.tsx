// A field for a file. Its text in a draft is base64, and the page never displays the content.

import { createContext } from "preact";
import { useContext, useId, useRef, useState } from "preact/hooks";
import { type Placed, Problem, Title } from "../fields";
import { PRESENT } from "./containers";
import { Icon } from "../icons";
import { apiAddress, type QueryFields } from "../server";

/** The run and the task whose saved files the fields offer for download. Other forms than those of tasks offer none. */
export const FileOwner = createContext<QueryFields | null>(null);

/** Describes a file of which the page has only the base64. */
export function describeUpload(base64: string, name = "New file"): string {
  const bytes = Math.floor((base64.replace(/=+$/, "").length * 3) / 4);
  return `${name}, ${bytes < 1024 ? `${bytes} bytes` : `${Math.round(bytes / 1024).toLocaleString("en")} KiB`}`;
}

function readBase64(file: File): Promise<string> {
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(String(reader.result).replace(/^.*,/, ""));
    reader.onerror = () => reject(new Error(`${file.name} cannot be read.`));
    reader.readAsDataURL(file);
  });
}

/** The name of a file that keeps it. `enter` changes the record around the file, and null removes that record. */
interface Naming { name: string | undefined; recordPath: string; enter: (name: string | null) => void }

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
  const content = { ...field.parts!.find(({ name }) => name === "content")!, title: field.title, help: field.help, isRequired: field.isRequired, value: saved?.content ?? null };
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
  const most = `${field.bytesMax! >> 20} MiB`;
  const choose = async () => {
    const [file] = input.current!.files!;
    if (!file) return;
    try {
      if (!file.size) throw new Error(`${file.name} is empty.`);
      if (file.size > field.bytesMax!) throw new Error(`${file.name} is larger than ${most}.`);
      draft.enter(path, await readBase64(file));
      setName(file.name);
      naming?.enter(file.name);
      refuse("");
    } catch (error) {
      refuse(`${(error as Error).message} It was not added.`);
    }
    // The same file can then be chosen again.
    if (input.current) input.current.value = "";
  };
  const remove = () => {
    if (naming) naming.enter(null);
    else draft.enter(path, field.value?.text ? null : undefined);
    input.current?.focus();
  };
  return (
    <div class="field file">
      <label for={isLocked ? undefined : id}><Title field={field} /></label>
      <p class="actions">
        {owner && saved?.bytes && <a class="button" href={apiAddress("download/form-file", { ...owner, field: path })} download><Icon name="download" />Download <bdi>{field.title}</bdi></a>}
        <bdi class={hasFile ? "file-name" : "file-name soft"}>{upload ? describeUpload(upload, naming?.name ?? name) : !saved ? absent : naming?.name ? `${naming.name}: ${saved.text}` : saved.text}</bdi>
      </p>
      {!isLocked && (
        <p class="actions">
          <span class="button file-choice">
            <span aria-hidden="true">{hasFile ? "Replace" : "Choose a file"}</span>
            <input ref={input} id={id} type="file" aria-describedby={`${id}-help`} aria-invalid={problemPath in draft.problems || undefined} onChange={() => void choose()} />
          </span>
          {hasFile && <button type="button" onClick={remove}>Remove</button>}
        </p>
      )}
      <p class="soft below" id={`${id}-help`}>
        {refusal && <bdi class="bad" role="alert">{refusal}</bdi>}<Problem draft={draft} path={problemPath} /><bdi>{field.help}</bdi>{!isLocked && ` At most ${most}.`}
      </p>
    </div>
  );
}
