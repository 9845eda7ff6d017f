// Keeps what a user has entered in forms until it is sent: across updates, reloads and other pages of this tab.
// Drafts of the inbox also outlast the tab, because phones close tabs at any time.

import { useId, useLayoutEffect, useState } from "preact/hooks";
import { read } from "./address";

/** Texts of changed fields by path, such as `order/items/0`. null = the field has no value, which differs from an empty text. */
export type Texts = Record<string, string | null>;

/** The input of a form, and its `basis`: what the form showed when the input began. Changes have no meaning without it. */
interface Entered<Basis = unknown> { texts: Texts; basis?: Basis | undefined; isUnstored?: boolean }

export interface Draft<Basis = unknown> {
  id: string;
  texts: Texts;
  /** Returns the texts as they are now, for work that outlasts a rendering. */
  latestTexts(): Texts;
  /** What the form shows beneath the input. It follows the server only while there is no input. */
  basis: Basis | undefined;
  /** Whether the input outlasts this page. */
  isStored: boolean;
  /** Replaces the basis of the input, if there is any. */
  rebase(basis: Basis): void;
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
  /** Deletes the input. With the texts that were `sent`, it does so only if the user has not continued since. */
  discard(sent?: Texts): void;
}

const PREFIX = "draft ";
const LASTING = "lasting ";
// Another user may have completed the task, and then its draft is never opened again.
const LASTING_MS = 30 * 24 * 3_600_000;
const OWNER = "draft-owner";
const drafts = new Map<string, Entered>();
const entries = new EventTarget();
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

function loadEntered(key: string): Entered {
  let entered = drafts.get(key);
  if (!entered) {
    try {
      const content = JSON.parse(storageOf(key).getItem(key) ?? "{}") as object;
      entered = key.startsWith(LASTING) ? { texts: {}, ...content } : { texts: content as Texts };
    } catch {
      entered = { texts: {} };
    }
    drafts.set(key, entered);
  }
  return entered;
}

function load(key: string): Texts {
  return loadEntered(key).texts;
}

function isWithin(path: string, container: string): boolean {
  return path === container || path.startsWith(`${container}/`);
}

function without<T>(byPath: Record<string, T>, isRemoved: (path: string) => boolean): Record<string, T> {
  return Object.fromEntries(Object.entries(byPath).filter(([path]) => !isRemoved(path)));
}

function store(key: string, texts: Texts, hidden: string[], basis: unknown): void {
  const entered: Entered = Object.keys(texts).length ? { texts, basis } : { texts };
  drafts.set(key, entered);
  const kept = without(texts, (path) => hidden.some((name) => isWithin(path, name)));
  try {
    if (Object.keys(kept).length) storageOf(key).setItem(key, JSON.stringify(key.startsWith(LASTING) ? { at: Date.now(), texts: kept, basis } : kept));
    else storageOf(key).removeItem(key);
  } catch {
    entered.isUnstored = Object.keys(kept).length > 0;
  }
}

// Another tab has changed a lasting draft.
addEventListener("storage", ({ key }) => key && drafts.delete(key));

/** Returns the key of a draft that outlasts the tab. Only the same login sees it. */
export function lastingKey(login: string, tenant: string, form: string): string {
  return `${LASTING}${JSON.stringify(login)} ${tenant} ${form}`;
}

/** Replaces the input of a form that is not on the page. */
export function replaceDraft(key: string, texts: Texts, basis?: unknown): void {
  store(key, texts, [], basis);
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

/** Returns the draft with this key. `latest` is the basis that the server has now. */
export function useDraftAt<Basis>(key: string, hidden: string[] = [], latest?: Basis): Draft<Basis> {
  const [, draw] = useState(0);
  const { texts, basis = latest, isUnstored } = loadEntered(key) as Entered<Basis>;
  useEntering(key, Object.keys(texts).length > 0);
  const set = (next: Texts, nextBasis = loadEntered(key).basis ?? basis) => {
    store(key, next, hidden, nextBasis);
    draw((times) => times + 1);
    entries.dispatchEvent(new Event(key));
  };
  // An upload may end after its form has left the page and returned, and then changes the draft through the earlier one.
  useLayoutEffect(() => {
    const listener = () => draw((times) => times + 1);
    entries.addEventListener(key, listener);
    return () => entries.removeEventListener(key, listener);
  }, [key]);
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
    latestTexts: () => load(key),
    basis,
    isStored: !isUnstored,
    problems,
    rebase: (next) => set(load(key), next),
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
      if (!sent || JSON.stringify(sent) === JSON.stringify(load(key))) set({});
      setProblems({});
    },
  };
}
