// Shows the source of a Python workflow. Lines with steps are buttons; marks show where threads stand.

import { useEffect, useRef } from "preact/hooks";
import type { SourceFunction, SourceLine } from "./shapes";

/** `tone` colours the number of a line; `isCurrent` the whole line. `note` follows its text. */
export interface LineMark { tone: string; note: string; isCurrent: boolean; isChosen: boolean; choose: () => void }

export function lineKey([number, line]: SourceLine): string {
  return `${number} ${line}`;
}

export function Source({ functions, marks }: { functions: SourceFunction[]; marks: Map<string, LineMark> }) {
  const box = useRef<HTMLDivElement>(null);
  const chosen = [...marks].filter(([, mark]) => mark.isChosen).map(([key]) => key).join();
  useEffect(() => {
    const view = box.current;
    const line = [...(view?.querySelectorAll<HTMLElement>("[aria-pressed=true]") ?? [])].pop();
    if (!view || !line || (line.offsetTop > view.scrollTop && line.offsetTop + line.offsetHeight < view.scrollTop + view.clientHeight)) return;
    view.scrollTop = line.offsetTop - view.clientHeight / 2;
  }, [chosen]);
  return (
    <div class="source" ref={box} tabIndex={0} role="group" aria-label="Source">
      {functions.map(({ name, file, firstLine, lines }, number) => (
        <div key={number}>
          <p class="soft"><bdi>{name}</bdi> in <bdi>{file}</bdi></p>
          {lines.map((text, at) => <Line key={at} number={firstLine + at} text={text} mark={marks.get(lineKey([number, firstLine + at]))} />)}
        </div>
      ))}
    </div>
  );
}

function Line({ number, text, mark }: { number: number; text: string; mark: LineMark | undefined }) {
  const code = text.trimStart();
  // The continuation of a long line keeps its indentation.
  const indent = { "--indent": text.length - code.length };
  const parts = <><span class="line-number">{number}</span><code style={indent}><bdi>{code}</bdi>{mark?.note && <>{" "}<span class="note">{mark.note}</span></>}</code></>;
  if (!mark) return <div class="code-line">{parts}</div>;
  return <button type="button" class={`code-line ${mark.tone}${mark.isCurrent ? " current" : ""}`} aria-pressed={mark.isChosen} onClick={mark.choose}>{parts}</button>;
}
