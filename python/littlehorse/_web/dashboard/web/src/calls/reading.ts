// Requests the views of a run that the server reads in portions, and that change with each click.

import { useEffect, useRef, useState } from "preact/hooks";
import { type ApiError, type QueryFields, useView } from "../server";

// A search begins when the user has stopped typing for this long.
const TYPING_MS = 200;

/** Returns the data of a view, and requests more until it is complete. The earlier data stays until new data is there. */
export function usePortions<T extends { isComplete: boolean }>(name: string, fields: QueryFields, seconds: number): { data: T | undefined; error: ApiError | undefined } {
  const [part, next] = useState(0);
  const last = useRef<T | undefined>(undefined);
  const { data, error } = useView<T>(name, { ...fields, part: part ? String(part) : undefined }, seconds);
  if (data) last.current = data;
  useEffect(() => {
    if (data && !data.isComplete) next(part + 1);
  }, [data]);
  return { data: last.current, error };
}

/** Returns the text that a user is typing, its setter, and the text to search for. */
export function useSearchText(): [typed: string, type: (text: string) => void, settled: string] {
  const [typed, type] = useState("");
  const [settled, settle] = useState("");
  useEffect(() => {
    const timer = setTimeout(() => settle(typed.trim()), TYPING_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  return [typed, type, settled];
}
