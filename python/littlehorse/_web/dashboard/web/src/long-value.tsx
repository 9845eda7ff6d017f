// Long values: JSON as a tree that can be folded and searched, and a button that copies everything.

import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { Value } from "./shapes";
import { count } from "./text";

/** A line of JSON. If it opens an object or array, `inner` has the lines in it and `end` the one that closes it. */
interface Line { text: string; inner: Line[] | null; end: string }

const JSON_TYPES = ["json_obj", "json_arr", "struct", "array", "map"];
// Shorter values need no tools.
const LINES_MIN = 12;
export const LENGTH_MIN = 300;
// Objects with more lines are folded at first, except the outermost.
const OPEN_LINES_MAX = 40;

/** Splits indented JSON by its objects and arrays. The text of each line stays as it is, so that long numbers keep all digits. */
function parse(text: string): Line[] {
  const root: Line = { text: "", inner: [], end: "" };
  const path = [root];
  for (const line of text.split("\n")) {
    const content = line.trim();
    if (/^[\]}]/.test(content) && path.length > 1) path.pop()!.end = content;
    else {
      const one: Line = { text: content, inner: /[[{]$/.test(content) ? [] : null, end: "" };
      path.at(-1)!.inner!.push(one);
      if (one.inner) path.push(one);
    }
  }
  return root.inner!;
}

function size({ inner }: Line): number {
  return inner ? inner.reduce((sum, line) => sum + size(line), 2) : 1;
}

function matches({ text, inner }: Line, wanted: string): number {
  const own = text.toLowerCase().includes(wanted) ? 1 : 0;
  return (inner ?? []).reduce((sum, line) => sum + matches(line, wanted), own);
}

/** Marks a text that the user searches. */
function Marked({ text, wanted }: { text: string; wanted: string }) {
  const parts: ComponentChildren[] = [];
  let from = 0;
  for (let at = wanted ? text.toLowerCase().indexOf(wanted) : -1; at >= 0; at = text.toLowerCase().indexOf(wanted, from)) {
    parts.push(text.slice(from, at), <mark>{text.slice(at, at + wanted.length)}</mark>);
    from = at + wanted.length;
  }
  return <bdi>{parts}{text.slice(from)}</bdi>;
}

function Tree({ lines, wanted, isOuter }: { lines: Line[]; wanted: string; isOuter?: boolean }) {
  return (
    <ul>
      {lines.map((line, index) => <li key={index}>{line.inner ? <Folding line={line} wanted={wanted} isOuter={isOuter ?? false} /> : <Marked text={line.text} wanted={wanted} />}</li>)}
    </ul>
  );
}

function Folding({ line, wanted, isOuter }: { line: Line; wanted: string; isOuter: boolean }) {
  const [isOpen, open] = useState(isOuter || size(line) <= OPEN_LINES_MAX);
  const hasMatch = wanted !== "" && line.inner!.some((inner) => matches(inner, wanted) > 0);
  const isShown = isOpen || hasMatch;
  return (
    <details open={isShown} onToggle={(event) => open(event.currentTarget.open)}>
      <summary><Marked text={line.text} wanted={wanted} />{!isShown && <span class="soft"> {count(line.inner!.length, "entry", "entries")} {line.end}</span>}</summary>
      {isShown && <><Tree lines={line.inner!} wanted={wanted} /><span>{line.end}</span></>}
    </details>
  );
}

/** Copies a text. Browsers allow that only on encrypted pages and those of this machine. */
export function Copy({ text }: { text: string }) {
  const [isCopied, set] = useState(false);
  if (!navigator.clipboard) return null;
  return <button type="button" onClick={() => void navigator.clipboard.writeText(text).then(() => set(true))} onBlur={() => set(false)}>{isCopied ? "Copied" : "Copy"}</button>;
}

/** A value that is too long for one line. */
export function LongValue({ of: { type, text } }: { of: Value }) {
  const [entered, find] = useState("");
  const isTree = JSON_TYPES.includes(type) && text.split("\n", LINES_MIN).length === LINES_MIN;
  const lines = useMemo(() => (isTree ? parse(text) : []), [text, isTree]);
  const wanted = entered.trim().toLowerCase();
  if (!isTree && text.length < LENGTH_MIN) return <pre tabIndex={0}><bdi>{text}</bdi></pre>;
  const found = wanted ? lines.reduce((sum, line) => sum + matches(line, wanted), 0) : 0;
  return (
    <div class="long-value">
      <p class="tools">
        {isTree && <input type="search" value={entered} placeholder="Find" aria-label="Find in this value" onInput={(event) => find(event.currentTarget.value)} />}
        {wanted && <span class="soft" role="status">{count(found, "line")}</span>}
        <Copy text={text} />
      </p>
      {isTree ? <div class="json" tabIndex={0} role="group" aria-label="JSON"><Tree lines={lines} wanted={wanted} isOuter /></div> : <pre tabIndex={0}><bdi>{text}</bdi></pre>}
    </div>
  );
}
