// Draws the diagram of a thread: dagre computes the layout, SVG shows it, and every node is a button with a label.

import { Graph, layout } from "@dagrejs/dagre";
import { useEffect, useMemo, useRef } from "preact/hooks";
import { statusWord, tone } from "./parts";
import type { Node, Step, StepNumbers, ThreadSpec } from "./shapes";
import { count, duration, visible } from "./text";

const KIND: Record<string, string> = {
  task: "task", external_event: "waits for event", user_task: "user task", sleep: "sleeps", throw_event: "throws event",
  start_thread: "starts thread", start_multiple_threads: "starts threads", wait_for_threads: "waits for threads",
  run_child_wf: "starts run", wait_for_child_wf: "waits for run", wait_for_condition: "waits until",
};
const WIDTH = 188;
const HEIGHT = 48;
const LINE_HEIGHT = 16;
const POINT = 14;
const LETTERS = 19;
const LINES_MAX = 6;
const CORNER = 14;

export function kindWord(kind: string): string {
  return KIND[kind] ?? kind;
}

/** Returns whether a node only connects steps. */
export function isPoint(node: Node): boolean {
  return !(node.kind in KIND);
}

function short(text: string, most: number): string {
  const seen = visible(text);
  return seen.length > most ? `${seen.slice(0, most - 1)}…` : seen;
}

/** Splits a title into lines, if possible between words. */
function titleLines(title: string, most = LINES_MAX): string[] {
  if (visible(title).length <= LETTERS || most === 1) return [short(title, LETTERS)];
  const start = visible(title).slice(0, LETTERS);
  const end = Math.max(start.lastIndexOf("-"), start.lastIndexOf("_"), start.lastIndexOf(" ")) + 1 || LETTERS;
  return [start.slice(0, end), ...titleLines(visible(title).slice(end), most - 1)];
}

function heightOf(node: Node): number {
  return HEIGHT + (titleLines(node.title).length - 1) * LINE_HEIGHT;
}

interface NodePosition { x: number; y: number; width: number; height: number }
interface Line { from: string; to: string; when: string; isLoop: boolean; points: { x: number; y: number }[]; x: number; y: number }

function layOut(thread: ThreadSpec): { nodes: Map<string, NodePosition>; lines: Line[]; width: number; height: number } {
  const graph = new Graph({ multigraph: true });
  graph.setGraph({ rankdir: "TB", nodesep: 32, ranksep: 36, edgesep: 16, marginx: 12, marginy: 12 });
  for (const node of thread.nodes)
    graph.setNode(node.name, isPoint(node) ? { width: POINT, height: POINT } : { width: WIDTH, height: heightOf(node) });
  for (const node of thread.nodes)
    node.edges.forEach((edge, index) => {
      const label = (edge.isLoop ? "↻ " : "") + short(edge.when || (node.edges.some(({ when }) => when) ? "otherwise" : ""), 34);
      const size = label ? { width: label.length * 6.4 + 12, height: 20, labelpos: "c" } : { width: 0, height: 0 };
      graph.setEdge(node.name, edge.to, { ...size, when: label, isLoop: edge.isLoop }, String(index));
    });
  layout(graph);
  const nodes = new Map(thread.nodes.map(({ name }) => [name, graph.node(name) as unknown as NodePosition]));
  const lines = graph.edges().map((edge) => ({ from: edge.v, to: edge.w, ...(graph.edge(edge) as unknown as Omit<Line, "from" | "to">) }));
  const { width, height } = graph.graph() as { width: number; height: number };
  return { nodes, lines, width, height };
}

// Layouts by workflow version, which never changes.
const layouts = new Map<string, ReturnType<typeof layOut>>();

function path(points: { x: number; y: number }[]): string {
  let drawn = "";
  points.forEach((point, index) => {
    const [before, after] = [points[index - 1], points[index + 1]];
    if (!before) drawn = `M${point.x} ${point.y}`;
    else if (!after) drawn += ` L${point.x} ${point.y}`;
    else {
      const [from, to] = [towards(point, before), towards(point, after)];
      drawn += ` L${from.x} ${from.y} Q${point.x} ${point.y} ${to.x} ${to.y}`;
    }
  });
  return drawn;
}

/** Returns the point where a rounded corner begins or ends. */
function towards(corner: { x: number; y: number }, other: { x: number; y: number }): { x: number; y: number } {
  const length = Math.hypot(other.x - corner.x, other.y - corner.y) || 1;
  const share = Math.min(CORNER, length / 2) / length;
  return { x: corner.x + (other.x - corner.x) * share, y: corner.y + (other.y - corner.y) * share };
}

/** `steps` of a run colour the visited nodes; `numbers` show how many runs are at or failed at each node. */
export function Diagram({ thread, version, steps, numbers, chosen, choose }: {
  thread: ThreadSpec; version: string; steps?: Step[]; numbers?: StepNumbers[]; chosen: string; choose: (node: string) => void;
}) {
  const key = `${version} ${thread.name}`;
  const { nodes, lines, width, height } = useMemo(() => {
    if (!layouts.has(key)) layouts.set(key, layOut(thread));
    return layouts.get(key)!;
  }, [key]);
  const box = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const at = nodes.get(chosen);
    const view = box.current;
    if (!at || !view || (at.y > view.scrollTop + HEIGHT && at.y < view.scrollTop + view.clientHeight - HEIGHT)) return;
    view.scrollTop = at.y - view.clientHeight / 2;
  }, [key, chosen]);
  const visits = new Map<string, Step[]>();
  for (const step of steps ?? []) visits.set(step.node, [...(visits.get(step.node) ?? []), step]);
  return (
    <div class="diagram" ref={box} tabIndex={0} role="group" aria-label={`Diagram of ${thread.title}`}>
      <svg viewBox={`0 0 ${width} ${height}`} width={width} height={height}>
        <defs>
          <marker id="arrow" viewBox="0 0 8 8" refX="7" refY="4" markerWidth="7" markerHeight="7" orient="auto-start-reverse">
            <path d="M1 1L7 4L1 7" fill="none" stroke="context-stroke" stroke-width="1.5" />
          </marker>
        </defs>
        {lines.map((line) => (
          <g key={`${line.from} ${line.to} ${line.when}`} class={`line${line.isLoop ? " loop" : ""}${!steps || (visits.has(line.from) && visits.has(line.to)) ? "" : " faded"}`}>
            <path d={path(line.points)} marker-end="url(#arrow)" />
            {line.when && <text x={line.x} y={line.y + 4}>{line.when}</text>}
          </g>
        ))}
        {thread.nodes.map((node) => (
          <NodeShape key={node.name} node={node} at={nodes.get(node.name)!} visits={steps && (visits.get(node.name) ?? [])}
            numbers={numbers?.find((one) => one.node === node.name)} isChosen={node.name === chosen} choose={() => choose(node.name)} />
        ))}
      </svg>
    </div>
  );
}

function NodeShape({ node, at, visits, numbers, isChosen, choose }: {
  node: Node; at: NodePosition; visits: Step[] | undefined; numbers: StepNumbers | undefined; isChosen: boolean; choose: () => void;
}) {
  const last = visits?.[visits.length - 1];
  const colour = !visits ? "plan" : last ? tone(last.isHandled ? "COMPLETED" : last.status) : "faded";
  if (isPoint(node)) {
    return <circle class={`point ${colour}`} cx={at.x} cy={at.y} r={node.kind === "nop" ? 4 : 7} aria-hidden="true" />;
  }
  const took = last?.ended ? duration(last.ended - last.arrived) : numbers?.median ? duration(numbers.median) : "";
  const marks = marksOf(numbers);
  const state = last ? `${statusWord(last.status)}${took && `, ${took}`}` : visits ? "not reached" : marks.map(({ text }) => text).join(", ");
  const times = visits && visits.length > 1 ? ` ×${visits.length}` : "";
  const press = (event: KeyboardEvent) => {
    if (event.key !== "Enter" && event.key !== " ") return;
    event.preventDefault();
    choose();
  };
  const lines = titleLines(node.title);
  const height = heightOf(node);
  return (
    <g class={`node ${colour}${isChosen ? " chosen" : ""}`} transform={`translate(${at.x - WIDTH / 2} ${at.y - height / 2})`}
      role="button" tabIndex={0} aria-pressed={isChosen} aria-label={`${node.title}, ${kindWord(node.kind)}${state && `, ${state}`}${times}`}
      onClick={choose} onKeyDown={press}>
      <rect width={WIDTH} height={height} rx="8" />
      <rect class="mark" width="4" height={height - 16} x="8" y="8" rx="2" />
      {lines.map((line, index) => <text key={index} class="title" x="20" y={21 + index * LINE_HEIGHT}>{line}</text>)}
      <text class="kind" x="20" y={height - 11}>{kindWord(node.kind)}{took && ` · ${took}`}{times}</text>
      {numbers && numbers.share >= 0.01 && <rect class="share" x="20" y={height - 7} width={(WIDTH - 32) * numbers.share} height="3" rx="1.5" />}
      {marks.map((mark, index) => <Count key={mark.tone} mark={mark} right={WIDTH - marks.slice(0, index).reduce((width, { number }) => width + widthOf(number) + 4, 8)} />)}
    </g>
  );
}

interface Mark { tone: string; number: number; text: string }

/** Returns the counters of a node, the most important first. */
function marksOf(numbers: StepNumbers | undefined): Mark[] {
  if (!numbers) return [];
  const marks = [
    { tone: "bad", number: numbers.errors, text: `${numbers.errors} failed` },
    { tone: "neutral", number: numbers.exceptions, text: count(numbers.exceptions, "exception") },
    { tone: "wait", number: numbers.stopped, text: `${numbers.stopped} stopped` },
    { tone: "busy", number: numbers.here, text: `${numbers.here} here now` },
  ];
  return marks.filter(({ number }) => number > 0);
}

function widthOf(number: number): number {
  return 12 + 7 * number.toLocaleString("en").length;
}

/** A counter at the upper edge of a node. `right` is the position of its right end. */
function Count({ mark, right }: { mark: Mark; right: number }) {
  const width = widthOf(mark.number);
  return (
    <g class={`count ${mark.tone}`} transform={`translate(${right - width} -9)`}>
      <rect width={width} height="18" rx="9" />
      <text x={width / 2} y="13">{mark.number.toLocaleString("en")}</text>
    </g>
  );
}
