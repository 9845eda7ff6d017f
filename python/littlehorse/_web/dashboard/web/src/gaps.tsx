// Shows what the views on the page have left out, so that no page presents a partial answer as a complete one.

import { useLayoutEffect, useState } from "preact/hooks";

const reported = new Set<{ gaps: string[] }>();
const changed = new EventTarget();

/** Adds the sentences of a view while its component is on the page. */
export function useReportedGaps(gaps: string[] | undefined): void {
  useLayoutEffect(() => {
    if (!gaps) return undefined;
    const report = { gaps };
    reported.add(report);
    changed.dispatchEvent(new Event("change"));
    return () => {
      reported.delete(report);
      changed.dispatchEvent(new Event("change"));
    };
  }, [gaps]);
}

export function Gaps() {
  const [, draw] = useState(0);
  useLayoutEffect(() => {
    const listener = () => draw((times) => times + 1);
    changed.addEventListener("change", listener);
    return () => changed.removeEventListener("change", listener);
  }, []);
  const sentences = new Set([...reported].flatMap(({ gaps }) => gaps));
  return sentences.size > 0 ? <div class="gaps" role="note">{[...sentences].map((text) => <p key={text}><bdi>{text}</bdi></p>)}</div> : null;
}
