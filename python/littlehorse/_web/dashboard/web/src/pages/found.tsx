// The page "Found": the results of the search box, if there are several.

import { to } from "../address";
import { flatLines } from "../folding";
import { Blank, Section, Trouble } from "../parts";
import { RunRows } from "../rows";
import { find, useView } from "../server";
import type { Row } from "../shapes";
import { count } from "../text";

interface Hit { kind: string; title: string; page: string; fields: Record<string, string> }
/** `left` has the workflows whose values were not searched, because there are too many. `gaps` says what else was not. */
export interface Found {
  hits: Hit[]; rows: Row[]; left: string[]; gaps?: string[];
  /** The text is an id or a name, so nothing else was searched. */
  isExact?: true;
}

const KINDS: [kind: string, title: string][] = [
  ["runs", "Lists of runs"], ["user task", "User tasks"], ["workflow", "Workflows"], ["schedule", "Schedules"], ["task", "Tasks"],
  ["worker", "Workers"], ["event", "Events"], ["thrown-event", "Workflow events"], ["form", "Forms"], ["struct", "Structs"],
  ["principal", "Principals"], ["tenant", "Tenants"],
];
// A search costs more than other views, so it is not repeated while the page is open.
const SECONDS = 3600;

/** Returns the results for a text. The page uses them without a second search. */
export function search(text: string): Promise<Found> {
  return find<Found>("find", { text });
}

/** Returns whether there may be further results. */
export function isPartial({ left, gaps }: Found): boolean {
  return left.length > 0 || gaps !== undefined;
}

function headline(found: Found): string {
  const { length } = found.hits;
  if (found.isExact) return count(length, "exact match", "exact matches");
  if (!length) return isPartial(found) ? "Nothing found so far" : "Nothing found";
  return `${isPartial(found) ? "At least " : ""}${count(length, "result")}`;
}

export function FoundPage({ fields }: { fields: URLSearchParams }) {
  const text = fields.get("text") ?? "";
  const { data, error } = useView<Found>("find", { text, all: fields.get("all") ?? undefined }, SECONDS);
  if (!data) return <Blank error={error} />;
  return (
    <>
      <h1>{headline(data)} for <bdi>{text}</bdi></h1>
      {data.isExact && <p><a href={to("found", { text, all: "1" })}>Search for values and partial matches too</a></p>}
      <Trouble error={error} />
      {data.rows.length > 0 && <Section title="Runs"><RunRows lines={flatLines(data.rows)} label="Runs" /></Section>}
      {KINDS.map(([kind, title]) => {
        const hits = data.hits.filter((hit) => hit.kind === kind);
        return hits.length > 0 && (
          <Section key={kind} title={title}>
            <ul class="plain-list">{hits.map((hit) => <li key={`${hit.page} ${JSON.stringify(hit.fields)}`}><a href={to(hit.page, hit.fields)} data-row><bdi>{hit.title}</bdi></a></li>)}</ul>
          </Section>
        );
      })}
      {data.left.length > 0 && (
        <p class="trouble">The search took too long, so the values of these workflows were not searched: <bdi>{data.left.join(", ")}</bdi>. Write <code>name=value</code> to search faster.</p>
      )}
    </>
  );
}
