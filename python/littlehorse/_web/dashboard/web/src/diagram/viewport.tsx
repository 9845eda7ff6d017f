// A window on a large picture: it zooms, scrolls, can be dragged, and moves the focus with the arrow keys.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Icon } from "../icons";
import type { Box, Drawing } from "./shapes";

const ZOOM_STEP = 1.25;
const ZOOM_MAX = 2;
// A wide diagram is shrunk to its window at first, as long as its text stays readable.
const READABLE = 0.78;
// A pointer that moves less than this many pixels clicks.
const DRAG_MIN = 4;
// If less of the window is on the screen, its target is shown within this many pixels from its top.
const VISIBLE_MIN = 200;
const DIRECTIONS: Record<string, [number, number]> = { ArrowUp: [0, -1], ArrowDown: [0, 1], ArrowLeft: [-1, 0], ArrowRight: [1, 0] };
const CONTROLS = "button, a";

/**
 * `target` is scrolled into view whenever it or the width changes. Once the viewer has touched the diagram, that happens only
 * if `isExplicit` is set, so that new data keeps zoom and position. With `isTall`, the window has the height of the diagram, and the page scrolls.
 */
export function Viewport({ drawing, target, isExplicit, isTall, label, children }: {
  drawing: Drawing; target: Box | undefined; isExplicit: boolean; isTall: boolean; label: string; children: ComponentChildren;
}) {
  const { width, height } = drawing;
  const pane = useRef<HTMLDivElement>(null);
  const [room, setRoom] = useState(0);
  const [wanted, setZoom] = useState<number>();
  const zoom = wanted ?? Math.min(1, Math.max(READABLE, room / width));
  // The point of the diagram that stays at a point of the window while the zoom changes.
  const anchor = useRef<{ x: number; y: number; left: number; top: number }>(undefined);
  const drag = useRef<{ x: number; y: number; hasMoved: boolean }>(undefined);
  const isTouched = useRef(false);
  const touch = () => { isTouched.current = true; };

  useLayoutEffect(() => {
    const measure = () => setRoom(pane.current?.clientWidth ?? 0);
    const observer = new ResizeObserver(measure);
    observer.observe(pane.current!);
    measure();
    return () => observer.disconnect();
  }, []);
  useLayoutEffect(() => {
    const at = anchor.current;
    if (at) pane.current!.scrollTo(at.x * zoom - at.left, at.y * zoom - at.top);
    anchor.current = undefined;
  }, [zoom]);
  const revealTarget = () => reveal(pane.current!, target ?? { x: drawing.axis - 100, y: 0, width: 200, height: 0 }, zoom, !target || (isTall && pane.current!.scrollHeight <= pane.current!.clientHeight));
  useLayoutEffect(() => {
    if (room && !isTouched.current) revealTarget();
  }, [target?.key, room]);
  useLayoutEffect(() => {
    if (room && isExplicit && target) revealTarget();
  }, [target?.key, room > 0]);

  // The height of the window follows its content, up to a limit.
  const wholeZoom = () => Math.min(1, (room - 1) / width, (parseFloat(getComputedStyle(pane.current!).maxHeight) - 4) / height);
  const zoomTo = (value: number, left = room / 2, top = pane.current!.clientHeight / 2) => {
    const { scrollLeft, scrollTop } = pane.current!;
    pane.current!.style.height = "";
    const margin = Math.max(0, (room - width * zoom) / 2);
    anchor.current = { x: (scrollLeft + left - margin) / zoom, y: (scrollTop + top) / zoom, left, top };
    setZoom(Math.min(ZOOM_MAX, Math.max(value, Math.min(wholeZoom(), 0.5))));
  };
  const actions: Record<string, () => void> = {
    "+": () => zoomTo(zoom * ZOOM_STEP), "=": () => zoomTo(zoom * ZOOM_STEP), "-": () => zoomTo(zoom / ZOOM_STEP),
    "0": () => zoomTo(wholeZoom()), "1": () => zoomTo(1),
  };
  const press = (event: KeyboardEvent) => {
    const direction = DIRECTIONS[event.key];
    if (event.ctrlKey || event.metaKey || event.altKey || !(direction || event.key in actions)) return;
    const next = direction && neighbour(pane.current!, direction);
    // Without a further box in that direction, the key scrolls.
    if (direction && !next) return;
    event.preventDefault();
    if (next) next.focus();
    else actions[event.key]!();
  };
  // The wheel alone scrolls, as everywhere. A pinch on a touchpad arrives with Ctrl.
  const wheel = (event: WheelEvent) => {
    if (!event.ctrlKey && !event.metaKey) return;
    event.preventDefault();
    const { left, top } = pane.current!.getBoundingClientRect();
    zoomTo(zoom * Math.exp(-Math.max(-25, Math.min(25, event.deltaY)) / 100), event.clientX - left, event.clientY - top);
  };
  const move = (event: PointerEvent) => {
    const from = drag.current;
    if (!from || event.buttons !== 1 || (!from.hasMoved && Math.hypot(event.clientX - from.x, event.clientY - from.y) < DRAG_MIN)) return;
    // With the capture, the release is no click on a step.
    (event.currentTarget as HTMLElement).setPointerCapture(event.pointerId);
    pane.current!.scrollBy(from.x - event.clientX, from.y - event.clientY);
    drag.current = { x: event.clientX, y: event.clientY, hasMoved: true };
  };
  return (
    <div class={isTall ? "diagram tall" : "diagram"} onPointerDownCapture={touch} onWheelCapture={touch} onKeyDownCapture={touch}>
      <div class="scale" role="group" aria-label="Zoom">
        <button type="button" aria-label="Zoom out" onClick={actions["-"]}><Icon name="minus" /></button>
        <button type="button" title="Back to 100 %" onClick={actions["1"]}>{Math.round(100 * zoom)} %</button>
        <button type="button" aria-label="Zoom in" onClick={actions["+"]}><Icon name="plus" /></button>
        <button type="button" title="Show the whole diagram" onClick={actions["0"]}>Fit</button>
      </div>
      <div class="pane" ref={pane} tabIndex={0} role="group" aria-label={label} aria-description="Arrow keys move between steps. Plus and minus zoom, 0 fits." onKeyDown={press} onWheel={wheel}>
        <div class="sheet" style={{ width: `${width * zoom}px`, height: `${height * zoom}px` }} onPointerMove={move}
          onPointerDown={(event) => { drag.current = event.pointerType === "mouse" ? { x: event.clientX, y: event.clientY, hasMoved: false } : undefined; }}>
          <div class="canvas" style={{ width: `${width}px`, height: `${height}px`, transform: `scale(${zoom})` }}>{children}</div>
        </div>
      </div>
    </div>
  );
}

/** Scrolls a box to the middle of the window, in each direction in which it is not visible. */
function reveal(pane: HTMLElement, box: Pick<Box, "x" | "y" | "width" | "height">, zoom: number, keepsTop: boolean): void {
  const centred = (start: number, size: number, scrolled: number, room: number) =>
    (start * zoom >= scrolled && (start + size) * zoom <= scrolled + room ? scrolled : start * zoom - Math.max(0, room - size * zoom) / 2);
  // The lower part of the window may be below the screen.
  const onScreen = innerHeight - pane.getBoundingClientRect().top;
  const height = Math.min(pane.clientHeight, Math.max(onScreen, VISIBLE_MIN));
  // A box near the end of the diagram can be scrolled onto the screen only if the window ends there too.
  const isOutOfReach = pane.clientHeight - pane.scrollHeight + (box.y + box.height) * zoom > height;
  if (isOutOfReach && onScreen >= VISIBLE_MIN && !keepsTop) pane.style.height = `${height}px`;
  pane.scrollTo(centred(box.x, box.width, pane.scrollLeft, pane.clientWidth), keepsTop ? pane.scrollTop : centred(box.y, box.height, pane.scrollTop, height));
}

/** Returns the nearest control in a direction from the focused one; from the window itself, the selected or the first. */
function neighbour(pane: HTMLElement, [dx, dy]: [number, number]): HTMLElement | undefined {
  const controls = [...pane.querySelectorAll<HTMLElement>(CONTROLS)];
  if (document.activeElement === pane) return controls.find((one) => one.ariaPressed === "true") ?? controls[0];
  const from = document.activeElement!.getBoundingClientRect();
  let best: [number, HTMLElement?] = [Infinity];
  for (const control of controls) {
    const to = control.getBoundingClientRect();
    const [x, y] = [(to.left + to.right - from.left - from.right) / 2, (to.top + to.bottom - from.top - from.bottom) / 2];
    const ahead = x * dx + y * dy;
    // The gap at right angles to the direction, which is 0 for boxes in one row or column.
    const aside = Math.max(0, dx ? Math.abs(y) - (to.height + from.height) / 2 : Math.abs(x) - (to.width + from.width) / 2);
    const isBeyond = ahead >= (dx ? to.width + from.width : to.height + from.height) / 2 - 1;
    if (isBeyond && ahead + 4 * aside < best[0]) best = [ahead + 4 * aside, control];
  }
  return best[1];
}
