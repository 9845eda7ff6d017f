// Draws the notes of a task from the elements of `dashboard/forms/markdown.py`. All of their text stays text.

import type { ComponentChild } from "preact";
import type { Markdown } from "./shapes";

const TAGS = ["p", "h2", "ul", "ol", "li", "blockquote", "pre", "table", "tbody", "tr", "th", "td", "strong", "em", "code"];

export function Notes({ of: blocks }: { of: Markdown[] }) {
  return blocks.length ? <div class="notes markdown">{blocks.map(draw)}</div> : null;
}

function draw(part: Markdown | string): ComponentChild {
  if (typeof part === "string") return part;
  const parts = part.parts.map(draw);
  if (part.href) return <Link href={part.href} label={part.parts.join("")} />;
  if (part.tag === "li") return <li value={part.number}>{parts}</li>;
  const Tag = (TAGS.includes(part.tag) ? part.tag : "span") as "p";
  return <Tag dir={["p", "h2", "blockquote"].includes(part.tag) ? "auto" : undefined}>{parts}</Tag>;
}

/** A link names the host to which it leads, as the browser reads it, unless its text is its address. */
function Link({ href, label }: { href: string; label: string }) {
  const url = URL.canParse(href) ? new URL(href) : undefined;
  if (!url || !["http:", "https:"].includes(url.protocol)) return <>{label === href ? label : `${label} (${href})`}</>;
  const isPlain = label === href && href.startsWith(url.origin);
  return <><a href={url.href} target="_blank" rel="noopener noreferrer"><bdi>{label}</bdi></a>{!isPlain && <bdi class="host"> ({url.host})</bdi>}</>;
}
