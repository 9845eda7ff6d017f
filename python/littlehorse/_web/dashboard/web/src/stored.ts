// Stores the preferences of this browser: theme, time zone, user name for the inbox. They contain no secrets.

import { useLayoutEffect, useState } from "preact/hooks";

export interface Stored {
  get(): string;
  /** Returns whether the value outlasts this page. */
  set(value: string): boolean;
  use(): string;
}

/** Creates a preference with a default. Components that call `use` are updated when it changes. */
export function stored(name: string, otherwise: string): Stored {
  const listeners = new Set<() => void>();
  let value = otherwise;
  try {
    value = localStorage.getItem(name) ?? otherwise;
  } catch {
    // If storage is disabled, a preference lasts until the page is closed.
  }
  // Another tab has changed the value.
  addEventListener("storage", (event) => {
    if (event.key !== name) return;
    value = event.newValue ?? otherwise;
    listeners.forEach((listener) => listener());
  });
  return {
    get: () => value,
    set(next) {
      value = next;
      let isStored = true;
      try {
        localStorage.setItem(name, next);
      } catch {
        isStored = false;
      }
      listeners.forEach((listener) => listener());
      return isStored;
    },
    use() {
      const [, draw] = useState(0);
      useLayoutEffect(() => {
        const listener = () => draw((times) => times + 1);
        listeners.add(listener);
        return () => void listeners.delete(listener);
      }, []);
      return value;
    },
  };
}
