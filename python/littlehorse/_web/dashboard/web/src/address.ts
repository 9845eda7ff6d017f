// Stores the state of the page in the URL fragment, so that a link opens the same view.

import { useEffect, useState } from "preact/hooks";

export type Fields = Record<string, string | undefined>;

/** `tenant` is empty unless the URL names one. It then applies to all links and requests of the page. */
export interface Address {
  page: string;
  fields: URLSearchParams;
  tenant: string;
}

export function read(): Address {
  const [page, query] = location.hash.replace(/^#\/?/, "").split("?", 2);
  const fields = new URLSearchParams(query ?? "");
  const tenant = fields.get("tenant") ?? "";
  fields.delete("tenant");
  return { page: page || "now", fields, tenant };
}

/** Returns a link to a page of the same tenant. Empty fields are omitted. */
export function to(page: string, fields: Fields = {}): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries({ tenant: read().tenant, ...fields })) if (value) query.set(name, value);
  const text = query.toString();
  return `#/${page}${text ? `?${text}` : ""}`;
}

export function go(page: string, fields: Fields = {}): void {
  location.hash = to(page, fields);
}

/** Changes some fields of the present page. Adds a history entry only if `isStep` is set. */
export function change(fields: Fields, isStep = false): void {
  const now = read();
  const next = to(now.page, { ...Object.fromEntries(now.fields), ...fields });
  if (isStep) location.hash = next;
  else {
    history.replaceState(null, "", next);
    dispatchEvent(new HashChangeEvent("hashchange"));
  }
}

export function useAddress(): Address {
  const [address, set] = useState(read);
  useEffect(() => {
    const listener = () => set(read());
    addEventListener("hashchange", listener);
    return () => removeEventListener("hashchange", listener);
  }, []);
  return address;
}
