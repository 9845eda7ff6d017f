// The diagram of a workflow or run. The server lays it out; what the viewer opens is part of the page's address.

import { useLayoutEffect, useRef } from "preact/hooks";
import { change, read } from "../address";
import { Trouble, Waiting } from "../parts";
import { type QueryFields, useView } from "../server";
import { Card, FrameBack, FrameHeader, Mark, toneOf } from "./boxes";
import "./diagram.css";
import type { Box, Drawing, Figures, Line } from "./shapes";
import { Viewport } from "./viewport";

const CORNER = 8;
// The address keeps this many of the latest choices.
const CHOICES_MAX = 80;

/**
 * `of` names the run or the workflow. `figures` says what the runs of a workflow do at each box. `isExplicit`: the
 * viewer has selected the chosen step; otherwise the step at which the run has failed or stands comes into view.
 * `onPick` is called when the viewer picks another thread of a frame.
 */
export function Diagram({ of, seconds, label, figures, isChosen, isExplicit, choose, onPick }: {
  of: QueryFields; seconds: number; label: string; figures?: (box: Box) => Figures;
  isChosen: (box: Box) => boolean; isExplicit: boolean; choose: (box: Box) => void; onPick?: () => void;
}) {
  const choices = read().fields.get("open") ?? "";
  const { data, error } = useView<Drawing>("diagram", { ...of, open: choices }, seconds);
  // The previous drawing stays until the next one has arrived.
  const latest = useRef(data);
  const drawing = latest.current = data ?? latest.current;
  // A box that is opened or closed is replaced, and its button takes the focus along.
  const toggled = useRef("");
  useLayoutEffect(() => {
    if (toggled.current) document.querySelector<HTMLElement>(`[data-toggle="${toggled.current}"]`)?.focus();
    toggled.current = "";
  }, [drawing]);
  if (!drawing) return <Waiting error={error} />;
  if (!drawing.shapes.length) return <p class="soft">This version of the workflow was deleted, so there is no diagram.</p>;
  const boxes = drawing.shapes.filter((one) => one.shape !== "line");
  const lines = drawing.shapes.filter((one) => one.shape === "line");
  const chosen = boxes.find(isChosen);
  const slowest = boxes.find((box) => figures?.(box).isSlowest);
  const set = (box: Box) => (key: string, value: number) => {
    const others = choices.split(",").filter((one) => one && !one.startsWith(key));
    toggled.current = key;
    change({ open: [...others, `${key}-${value}`].slice(-CHOICES_MAX).join(",") });
    if (key !== box.key) onPick?.();
  };
  return (
    <>
      <Trouble error={error} />
      <Viewport drawing={drawing} label={label} isExplicit={isExplicit} isTall={Boolean(figures)} target={isExplicit ? chosen : slowest ?? mostUrgent(boxes, chosen)}>
        {boxes.map((box) => box.shape === "frame" && <FrameBack box={box} />)}
        <svg width={drawing.width} height={drawing.height} aria-hidden="true">
          {/* Lines may share a part of their way, on which the one that was taken must be on top. */}
          {[false, true].flatMap((isTaken) => ["failure", "loop", "flow"].map((style) => (
            <path class={`${style}${isTaken ? "" : " faded"}`} d={lines.filter((one) => one.style === style && one.isTaken === isTaken).map(path).join("")} />
          )))}
          {[false, true].flatMap((isTaken) => ["failure", "loop", "flow"].map((style) => (
            <path class={`arrows ${style}${isTaken ? "" : " faded"}`} d={lines.filter((one) => one.hasArrow && one.style === style && one.isTaken === isTaken).map(arrowhead).join("")} />
          )))}
        </svg>
        {boxes.map((box, index) => {
          const Shape = box.shape === "card" ? Card : box.shape === "frame" ? FrameHeader : Mark;
          return <Shape key={box.key ?? index} box={box} isChosen={isChosen(box)} figures={figures?.(box) ?? {}} choose={() => choose(box)} set={set(box)} />;
        })}
      </Viewport>
    </>
  );
}

/** Returns the step that has failed, or else one that is busy. Steps that only wait for others come last. */
function mostUrgent(boxes: Box[], chosen: Box | undefined): Box | undefined {
  const steps = boxes.filter((box) => box.place && box.shape !== "frame" && box.kind !== "wait_for_threads");
  const failed = steps.filter((box) => toneOf(box) === "bad");
  // A TaskGroup fails in code of its own, after the task that caused it.
  const causes = failed.filter((box) => box.kind !== "code");
  return causes.find((box) => box === chosen) ?? causes[0] ?? failed[0] ?? (chosen?.status === "COMPLETED" ? undefined : chosen) ?? steps.find((box) => toneOf(box) === "busy");
}

/** Returns a line with rounded corners. It begins at its end, so that the dashes of lines that merge coincide. */
function path(line: Line): string {
  const points = line.points.toReversed();
  return points.map(([x, y], index) => {
    const [before, after] = [points[index - 1], points[index + 1]];
    if (!before || !after) return `${before ? "L" : "M"}${x} ${y}`;
    const radius = Math.min(CORNER, ...[before, after].map(([a, b]) => Math.hypot(a - x, b - y) / 2));
    const [from, to] = [before, after].map(([a, b]) => `${x + radius * Math.sign(a - x)} ${y + radius * Math.sign(b - y)}`);
    return `L${from}Q${x} ${y} ${to}`;
  }).join("");
}

function arrowhead({ points }: Line): string {
  const [[fromX, fromY], [x, y]] = points.slice(-2) as [[number, number], [number, number]];
  const [dx, dy] = [Math.sign(x - fromX), Math.sign(y - fromY)];
  return `M${x} ${y}L${x - 7 * dx - 4 * dy} ${y - 7 * dy - 4 * dx}L${x - 7 * dx + 4 * dy} ${y - 7 * dy + 4 * dx}Z`;
}
