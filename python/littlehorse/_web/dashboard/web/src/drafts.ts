// Keeps what a user has entered in forms until it is sent: across updates, reloads and other pages of this tab.
// Drafts of the inbox also outlast the tab, because phones close tabs at any time.

import { useId, useLayoutEffect, useState } from "preact/hooks";
import { read } from "./address";

/** Texts of changed fields by path, such as `order/items/0`. null = the field has no value, which differs from an empty text. */
export type Texts = Record<string, string | null>;

export interface Draft {
  id: string;
  texts: Texts;
  /** Why fields were refused, by path, until the user changes them. */
  problems: Record<string, string>;
  /** Sets the text of a field. undefined = the field is as it was saved. */
  enter(name: string, text: string | null | undefined): void;
  /** Deletes the changes of a field and of its parts. */
  reset(path: string): void;
  /** Replaces the changes of a field and of its parts by their conversion, unless the user has made more meanwhile. */
  convert(path: string, conversion: (texts: Texts) => Promise<Texts>): Promise<void>;
  /** Returns the result of a request that has the input. If it is refused, the fields show why, and the first one gets the focus. */
  check<T>(request: Promise<T>): Promise<T>;
  /** Deletes the input, or only the part that has been sent and not been changed since. */
  discard(sent?: Texts): void;
}

const PREFIX = "draft ";
const LASTING = "lasting ";
// Another user may have completed the task, and then its draft is never opened again.
const LASTING_MS = 30 * 24 * 3_600_000;
const OWNER = "draft-owner";
const drafts = new Map<string, Texts>();
// Drafts with input whose forms are on the page.
const visibleDrafts = new Set<string>();

/** Returns whether a form on the page has input. Letters are no shortcuts then, wherever the focus is. */
export function isEntering(): boolean {
  return visibleDrafts.size > 0;
}

function storageOf(key: string): Storage {
  return key.startsWith(LASTING) ? localStorage : sessionStorage;
}

/** Deletes the stored drafts whose keys have this prefix, and that meet a condition. */
function discardStored(prefix: string, isWanted = (_key: string) => true): void {
  drafts.clear();
  try {
    const storage = storageOf(prefix);
    for (const key of Object.keys(storage)) if (key.startsWith(prefix) && isWanted(key)) storage.removeItem(key);
  } catch {
    // If storage is disabled, there is nothing to delete.
  }
}

/** Deletes all drafts of a user who logs out, because the next user of this browser must not see them. */
export function discardDrafts(login: string): void {
  discardStored(PREFIX);
  discardStored(`${LASTING}${JSON.stringify(login)} `);
}

/** Deletes the lasting drafts that have not changed for a long time. */
export function discardOldDrafts(): void {
  discardStored(LASTING, (key) => (JSON.parse(localStorage.getItem(key)!) as { at: number }).at < Date.now() - LASTING_MS);
}

/** Deletes the drafts of another user who was logged in in this tab before. Returns whether there were any. */
export function claimDrafts(user: string): boolean {
  try {
    const before = sessionStorage.getItem(OWNER);
    sessionStorage.setItem(OWNER, user);
    if (!before || before === user || !Object.keys(sessionStorage).some((key) => key.startsWith(PREFIX))) return false;
  } catch {
    return false;
  }
  discardStored(PREFIX);
  return true;
}

function load(key: string): Texts {
  let texts = drafts.get(key);
  if (!texts) {
    try {
      const content = JSON.parse(storageOf(key).getItem(key) ?? "{}") as Texts | { texts?: Texts };
      texts = (key.startsWith(LASTING) ? content.texts ?? {} : content) as Texts;
    } catch {
      texts = {};
    }
    drafts.set(key, texts);
  }
  return texts;
}

function isWithin(path: string, container: string): boolean {
  return path === container || path.startsWith(`${container}/`);
}

function without<T>(byPath: Record<string, T>, isRemoved: (path: string) => boolean): Record<string, T> {
  return Object.fromEntries(Object.entries(byPath).filter(([path]) => !isRemoved(path)));
}

function store(key: string, texts: Texts, hidden: string[]): void {
  drafts.set(key, texts);
  const kept = without(texts, (path) => hidden.some((name) => isWithin(path, name)));
  try {
    if (Object.keys(kept).length) storageOf(key).setItem(key, JSON.stringify(key.startsWith(LASTING) ? { at: Date.now(), texts: kept } : kept));
    else storageOf(key).removeItem(key);
  } catch {
    // Without storage, or if it is full, a draft lasts until the page is closed or reloaded.
  }
}

// Another tab has changed a lasting draft.
addEventListener("storage", ({ key }) => key && drafts.delete(key));

/** Returns the key of a draft that outlasts the tab. Only the same login sees it. */
export function lastingKey(login: string, tenant: string, form: string): string {
  return `${LASTING}${JSON.stringify(login)} ${tenant} ${form}`;
}

/** Replaces the input of a form that is not on the page. */
export function replaceDraft(key: string, texts: Texts): void {
  store(key, texts, []);
}

/** Marks a form as one with input while it is on the page. */
export function useEntering(form: string, hasInput: boolean): void {
  useLayoutEffect(() => {
    if (!hasInput) return undefined;
    visibleDrafts.add(form);
    return () => void visibleDrafts.delete(form);
  }, [form, hasInput]);
}

/** Returns the draft of a form. Fields in `hidden` are secret and never stored in the browser. */
export function useDraft(form: string, hidden: string[] = []): Draft {
  return useDraftAt(`${PREFIX}${read().tenant} ${form}`, hidden);
}

export function useDraftAt(key: string, hidden: string[] = []): Draft {
  const [, draw] = useState(0);
  const texts = load(key);
  useEntering(key, Object.keys(texts).length > 0);
  const set = (next: Texts) => {
    store(key, next, hidden);
    draw((times) => times + 1);
  };
  const id = useId();
  const [problems, setProblems] = useState<Record<string, string>>({});
  const [refusals, countRefusal] = useState(0);
  useLayoutEffect(() => {
    const field = refusals ? document.querySelector(`[data-problem="${id}"]`)?.closest(".field") : null;
    field?.closest("details")?.setAttribute("open", "");
    field?.querySelector<HTMLElement>("input, textarea, select, button")?.focus();
  }, [refusals]);
  return {
    id,
    texts,
    problems,
    enter(path, text) {
      const { [path]: _, ...others } = load(key);
      set(text === undefined ? others : { ...others, [path]: text });
      setProblems((all) => without(all, (refused) => isWithin(path, refused)));
    },
    reset(path) {
      set(without(load(key), (changed) => isWithin(changed, path)));
      setProblems((all) => without(all, (refused) => isWithin(path, refused) || isWithin(refused, path)));
    },
    async convert(path, conversion) {
      const before = load(key);
      const converted = await conversion(without(before, (changed) => !isWithin(changed, path)));
      if (load(key) === before) set({ ...without(before, (changed) => isWithin(changed, path)), ...converted });
    },
    check(request) {
      setProblems({});
      return request.catch((error: { fields?: Record<string, string> }) => {
        setProblems(error.fields ?? {});
        countRefusal((times) => times + 1);
        throw error;
      });
    },
    discard(sent) {
      set(sent ? without(load(key), (path) => sent[path] === load(key)[path]) : {});
      setProblems({});
    },
  };
}
