// Puts the files that a user has chosen into a draft: small ones as base64, and others as the names of their uploads.
// Until then a file has a placeholder, which `dashboard/forms/reading.py` refuses, so no form is sent without its file.

import { useEffect, useState } from "preact/hooks";
import type { Draft, Texts } from "../drafts";
import type { FieldSpec } from "../fields";
import { uploadFile } from "../server";

const PLACEHOLDER = "uploading:";
const BLOB_NAME = /^lhblob:[0-9a-f]{64}:(\d{11}):/;
const MIB = 1 << 20;
// As in dashboard/forms/files.py.
const MIB_FROM_BYTES = 10 * MIB;

/** A file on its way. `problem` says why it has failed. */
export interface Upload { file: File; sentBytes: number; problem?: string; abort: AbortController; isInline: boolean }

// By their placeholders. An upload continues while the user visits another page.
const uploads = new Map<string, Upload>();
const changed = new EventTarget();
// One upload at a time, because a browser has only six connections for all requests of the dashboard.
let queue = Promise.resolve();

addEventListener("beforeunload", (event) => {
  if ([...uploads.values()].some(({ problem, abort }) => !problem && !abort.signal.aborted)) event.preventDefault();
});

export function isPlaceholder(text: string | null | undefined): text is string {
  return Boolean(text?.startsWith(PLACEHOLDER));
}

export function sizeText(bytes: number): string {
  if (bytes >= MIB_FROM_BYTES) return `${(bytes / MIB).toLocaleString("en", { minimumFractionDigits: 1, maximumFractionDigits: 1 })} MiB`;
  return bytes < 1024 ? `${bytes} bytes` : `${Math.round(bytes / 1024).toLocaleString("en")} KiB`;
}

export function maximumText({ bytesMax }: FieldSpec): string {
  return bytesMax! >= 1024 * MIB ? `${bytesMax! / 1024 / MIB} GiB` : `${bytesMax! / MIB} MiB`;
}

function base64Bytes(text: string): number {
  return Math.floor((text.replace(/=+$/, "").length * 3) / 4);
}

/** Describes a file of which the page has only the text in a draft. */
export function describeUpload(text: string, name = "New file"): string {
  if (isPlaceholder(text)) return `${name}, not uploaded`;
  return `${name}, ${sizeText(Number(BLOB_NAME.exec(text)?.[1] ?? base64Bytes(text)))}`;
}

/** Returns whether the user has replaced a saved file, or removed it or a container around it. */
function isReplaced(path: string, texts: Texts): boolean {
  const parts = path.split("/");
  return path in texts || parts.some((part, at) => {
    const shape = texts[`${parts.slice(0, at).join("/")}/`];
    return shape === null || (shape !== undefined && /^\d+$/.test(part) && !shape.split(",").includes(part));
  });
}

/** Returns whether a file fits into the values of its form. Programs of earlier releases can read only such files. */
function fitsInline(file: File, { inline }: FieldSpec, path: string, texts: Texts): boolean {
  if (!inline) return true;
  const others = { ...texts, [path]: null };
  const saved = Object.entries(inline.saved).map(([at, bytes]) => (isReplaced(at, others) ? 0 : bytes));
  const entered = Object.values(others).map((text) => {
    const upload = uploads.get(text ?? "");
    return upload ? (upload.isInline ? upload.file.size : 0) : inlineBytes(text);
  });
  return [...saved, ...entered].reduce((sum, bytes) => sum + bytes, file.size) <= inline.bytesMax;
}

/** Returns the size of the file in a text. A word that looks like base64 counts too, which at worst uploads a file. */
function inlineBytes(text: string | null): number {
  return text && /^[A-Za-z0-9+/]+=*$/.test(text) && text.length % 4 === 0 ? base64Bytes(text) : 0;
}

function readBase64(file: File): Promise<string> {
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(String(reader.result).replace(/^.*,/, ""));
    reader.onerror = () => reject(new Error("It cannot be read."));
    reader.readAsDataURL(file);
  });
}

/** Returns why a field cannot take a file; an empty text if it can. */
export function refusalOf(file: File, field: FieldSpec): string {
  const reason = !file.size ? "is empty" : file.size > field.bytesMax! ? `is larger than ${maximumText(field)}` : "";
  return reason && `${file.name} ${reason}. It was not added.`;
}

/** Enters a file at a path of a draft, as soon as it has been read or uploaded. */
export function addFile(file: File, field: FieldSpec, path: string, draft: Draft): void {
  const placeholder = PLACEHOLDER + crypto.getRandomValues(new Uint32Array(2)).join("");
  const upload: Upload = { file, sentBytes: 0, abort: new AbortController(), isInline: fitsInline(file, field, path, draft.latestTexts()) };
  const notify = () => changed.dispatchEvent(new Event("change"));
  const isWanted = () => draft.latestTexts()[path] === placeholder;
  const onProgress = (bytes: number) => {
    upload.sentBytes = bytes;
    if (!isWanted()) upload.abort.abort();
    notify();
  };
  const transfer = async () => {
    try {
      const text = isWanted() && await (upload.isInline ? readBase64(file) : uploadFile(file, onProgress, upload.abort.signal));
      if (text && isWanted()) draft.enter(path, text);
      uploads.delete(placeholder);
    } catch (error) {
      upload.problem = `${file.name} was not added. ${(error as Error).message}`;
    }
    notify();
  };
  uploads.set(placeholder, upload);
  draft.enter(path, placeholder);
  if (upload.isInline) void transfer();
  else queue = queue.then(transfer);
}

/** Returns the upload for which a text stands. There is none if the page was reloaded before its end. */
export function useUpload(text: string | null | undefined): Upload | undefined {
  const [, draw] = useState(0);
  useEffect(() => {
    if (!isPlaceholder(text)) return undefined;
    const listener = () => draw((times) => times + 1);
    listener();
    changed.addEventListener("change", listener);
    return () => changed.removeEventListener("change", listener);
  }, [text]);
  return isPlaceholder(text) ? uploads.get(text) : undefined;
}
