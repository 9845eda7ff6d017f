// The boxes of a diagram: steps, frames around threads, loops and child runs, and small marks.

import { to } from "../address";
import { Icon } from "../icons";
import { statusWord, tone } from "../parts";
import { count, duration, percent, shortDuration } from "../text";
import { type Box, type Figures, kindWord } from "./shapes";
import { durationText } from "./statistics";

const WAITING = ["external_event", "user_task", "sleep", "wait_for_threads", "wait_for_child_wf", "wait_for_condition"];

/** `set` records what the viewer has opened (1), closed (0) or picked. */
export interface BoxProps {
  box: Box; isChosen: boolean; figures: Figures; choose: () => void; set: (key: string, value: number) => void;
}

export function bounds({ x, y, width, height }: Box) {
  return { left: `${x}px`, top: `${y}px`, width: `${width}px`, height: `${height}px` };
}

export function toneOf({ status, isHandled, isTaken }: Box): string {
  if (status === undefined) return isTaken === false ? "faded" : "plan";
  if (!status) return "faded";
  return isHandled ? "wait" : status === "EXCEPTION" ? "bad" : tone(status);
}

/** Returns what has happened at a step of a run. */
function stateOf(box: Box): string {
  if (!box.status) return box.status === undefined ? "" : box.node ? "not reached" : "not started";
  if (box.isHandled) return "failed, handled";
  return box.status === "RUNNING" && WAITING.includes(box.kind!) ? "waiting" : statusWord(box.status);
}

function timesOf({ visits, isPartial }: Box): string {
  return visits && visits > 1 ? `×${visits.toLocaleString("en")}${isPartial ? "+" : ""}` : "";
}

export function Card({ box, isChosen, figures, choose, set }: BoxProps) {
  const marks = marksOf(figures);
  const took = box.took == null ? "" : duration(box.took);
  const times = figures.times ? durationText(figures.times) : "";
  const kind = box.about || kindWord(box.kind!) + (box.hasTimeout ? " with timeout" : "");
  const state = stateOf(box);
  const isUsual = !box.status || (box.status === "COMPLETED" && !box.isHandled);
  const isWaiting = state === "waiting" && box.about;
  // A step that has ended no longer waits for anybody.
  const parts = isUsual ? [box.note || (box.status ? kind.replace(/^waits (?=for)/, box.about ? "" : "$&") : kind), took] : [isWaiting || state, box.note];
  const about = parts.filter(Boolean).join(" · ");
  const unseen = [kind, state, ...marks.map(({ text }) => text), took, timesOf(box)].filter((text) => !parts.includes(text));
  // It begins with the visible text, which users of voice control say.
  const label = [box.title, about, times, ...unseen, figures.isSlowest && "slowest step"].filter(Boolean).join(", ");
  const canChoose = box.place || (box.node && box.status === undefined);
  const content = (
    <>
      <bdi class="title" style={{ WebkitLineClamp: box.lines }}>{box.title}</bdi>{" "}
      <bdi class={box.about ? "about awaited" : "about"} style={{ WebkitLineClamp: box.aboutLines }}>{about}</bdi>
      {times && <> <span class="about finished">{times}</span></>}
    </>
  );
  return (
    <div class={`node ${toneOf(box)}${box.isOpen === false ? " closed" : ""}${figures.isSlowest ? " slowest" : ""}`} style={bounds(box)}>
      <button type="button" tabIndex={-1} aria-pressed={isChosen} aria-disabled={!canChoose} aria-label={label} title={label} onClick={choose}>{content}</button>
      {figures.isSlowest && <span class="count flag" aria-hidden="true">slowest</span>}
      <span class="counts" aria-hidden="true">
        {timesOf(box) && <span class="count times">{timesOf(box)}</span>}
        {marks.map((mark) => <span key={mark.tone} class={`count ${mark.tone}`}>{mark.badge ?? mark.number.toLocaleString("en")}</span>)}
      </span>
      <Toggle box={box} set={set} />
    </div>
  );
}

function Toggle({ box, set }: Pick<BoxProps, "box" | "set">) {
  if (box.isOpen === undefined) return null;
  return (
    <button type="button" class="toggle" tabIndex={-1} data-toggle={box.key} aria-expanded={box.isOpen} aria-label={`Steps of ${box.title}`}
      title={box.isOpen ? "Hide its steps" : "Show its steps here"} onClick={() => set(box.key!, box.isOpen ? 0 : 1)}><Icon name={box.isOpen ? "minus" : "plus"} /></button>
  );
}

/** The background of a frame, which lies below the lines. */
export function FrameBack({ box }: { box: Box }) {
  const isStack = box.kind === "threads" || box.counts;
  return <div class={`frame is-${box.kind} ${toneOf(box)}${isStack ? " stack" : ""}`} style={bounds(box)} />;
}

export function FrameHeader({ box, isChosen, choose, set }: BoxProps) {
  const { child, counts, pager } = box;
  const state = box.status ? <span class={`state ${toneOf(box)}`}>{stateOf(box)}</span> : null;
  const title = <bdi class="title" title={box.title}>{box.title}</bdi>;
  return (
    <div class={`heading is-${box.kind} ${toneOf(box)}`} style={{ ...bounds(box), height: `${box.headerHeight}px` }}>
      <div>
        {box.kind === "loop" && <span class="sign" role="img" aria-label="loop"><Icon name="loop" /></span>}
        {child ? <button type="button" class="name" tabIndex={-1} aria-pressed={isChosen} aria-label={`${box.title}, child run`} onClick={choose}>{title}</button> : title}
        {!counts && state}
        {child && <a tabIndex={-1} aria-label={`Page of ${box.title}`} title="Open its page" href={child.run ? to("run", { id: child.run }) : to("workflow", { name: child.workflow })}><Icon name="page" /></a>}
        <Toggle box={box} set={set} />
      </div>
      {counts && pager && (
        <>
          <div class="tally" style={{ height: `${30 * Math.ceil(counts.length / 2)}px` }}>
            {counts.map((one) => (
              <button type="button" key={one.status} tabIndex={-1} class={`status ${toneOf({ ...box, status: one.status, isHandled: one.isHandled })}`} title="Show the first of them"
                onClick={() => set(pager.key, one.first)}>{one.count.toLocaleString("en")} {statusWord(one.status)}</button>
            ))}
          </div>
          <div class="turn">
            <button type="button" class="toggle" tabIndex={-1} aria-label={`Previous thread of ${box.title}`} onClick={() => set(pager.key, pager.previous)}><Icon name="left" /></button>
            <span>{pager.title}{state && <>, {state}</>}</span>
            <button type="button" class="toggle" tabIndex={-1} aria-label={`Next thread of ${box.title}`} onClick={() => set(pager.key, pager.next)}><Icon name="right" /></button>
          </div>
        </>
      )}
    </div>
  );
}

/** A decision, an end, the label of a line or a bar. It is a button if the run has failed there. */
export function Mark({ box, isChosen, figures: { share }, choose }: BoxProps) {
  const names = `${box.shape} is-${box.kind} ${toneOf(box)}`;
  const text = box.shape !== "bar" && box.title && (
    <span style={{ WebkitLineClamp: box.lines }}><bdi>{box.title}</bdi>{share !== undefined && <> · <strong>{percent(share)}</strong></>}</span>
  );
  if (box.place) return <button type="button" class={names} style={bounds(box)} tabIndex={-1} aria-pressed={isChosen} title={box.title} onClick={choose}>{text}</button>;
  if (box.shape === "bar" && box.title) return <div class={names} style={bounds(box)} role="img" aria-label={box.title} />;
  return <div class={names} style={bounds(box)} title={box.title || undefined}>{text}</div>;
}

/** Returns the counters of a step, the most important first. */
function marksOf({ numbers, times }: Figures): { tone: string; number: number; text: string; badge?: string }[] {
  if (!numbers) return [];
  const here = `${times?.isEstimate ? "≈" : ""}${numbers.here.toLocaleString("en")} still waiting`;
  const waiting = times?.usualSince ? `${here}, ${shortDuration(Date.now() - times.usualSince)} so far` : here;
  const marks = [
    { tone: "bad", number: numbers.errors, text: `${numbers.errors} failed` },
    { tone: "neutral", number: numbers.exceptions, text: count(numbers.exceptions, "exception") },
    { tone: "wait", number: numbers.stopped, text: `${numbers.stopped} stopped` },
    { tone: "busy", number: numbers.here, text: waiting, badge: waiting },
  ];
  return marks.filter(({ number }) => number > 0);
}
