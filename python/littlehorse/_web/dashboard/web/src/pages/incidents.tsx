// The causes of failures on the start page: large ones as cards, the others in one line each.

import { to } from "../address";
import { deploymentBefore, type History } from "../chart";
import { Action, Ago } from "../parts";
import { IfPermitted, useIsPermitted } from "../permitted";
import { write } from "../server";
import type { Failures, Incident, Now, VersionShare } from "../shapes";
import { clock, count, dayOf, duration, minuteOf, zone } from "../text";

/** `isPartial`: the server has not examined all failures, so a cause may have more and earlier ones. */
interface Context { history: History | undefined; isPartial: boolean }

const CARDS_MAX = 3;
// Besides the largest current cause, one has a card if it has this number of runs, and this share of the largest.
const CARD_RUNS_MIN = 5;
const CARD_SHARE_MIN = 0.25;
// A percentage of fewer runs would suggest more than is known.
const PERCENT_RUNS_MIN = 10;

/** Returns the sentence about the main incident: "charge-card has failed in 67 % of checkout runs since version 0.14". */
export function incidentSentence(main: Incident, { share, failures, known, leftOut }: Now): string {
  const { bug, isJob, step, workflow, count: runs, first } = main;
  const subject = bug ? `${bug.exception} at ${bug.place} has ended` : `${step || "A step"} has failed in`;
  const ofTask = bug ? ` of ${step}` : "";
  const failed = isJob ? count(runs, "job") + ofTask : `${count(runs, "run")} of ${workflow}`;
  if (share) return `${subject} ${shareText(share)} ${isJob ? `jobs${ofTask}` : `${workflow} runs`} since version ${share.version}`;
  if (leftOut) return `${subject} at least ${failed}`;
  // The sentence names a step, which may have failed with other causes as well.
  const hasOthers = !bug && [...failures, ...known].some((one) => one !== main && one.workflow === workflow && one.step === step && one.last >= first);
  const since = dayOf(first) === dayOf(Date.now()) ? minuteOf(first) : clock(first);
  return `${subject} ${hasOthers ? "at least " : ""}${failed} since ${since}`;
}

function shareText({ failed, runs, isExact }: VersionShare): string {
  const percent = (isExact ? Math.round : Math.floor)((100 * failed) / runs);
  // Rounding must not turn some runs into none or all.
  const isCounted = runs < PERCENT_RUNS_MIN || percent === 0 || (percent === 100 && failed < runs);
  return `${isExact ? "" : "at least "}${isCounted ? `${failed.toLocaleString("en")} of ${runs.toLocaleString("en")}` : `${percent} % of`}`;
}

/** A ranked list of causes. With `hasCards`, the first current ones are large. */
export function Causes({ of, hasCards, ...context }: Context & { of: Incident[]; hasCards?: boolean }) {
  const isLarge = (one: Incident, index: number) => hasCards && index < CARDS_MAX && one.isCurrent
    && (index === 0 || one.count >= Math.max(CARD_RUNS_MIN, CARD_SHARE_MIN * of[0]!.count));
  return (
    <ul class="causes">
      {of.map((one, index) => <Cause key={`${one.workflow} ${one.step} ${one.failure} ${one.cause}`} of={one} isLarge={Boolean(isLarge(one, index))} {...context} />)}
    </ul>
  );
}

export function filterOf({ workflow, status, step, cause, causeId }: Failures) {
  return { workflow, status, step, cause: causeId || cause };
}

function Cause({ of: cause, isLarge, history, isPartial }: Context & { of: Incident; isLarge: boolean }) {
  const number = cause.count.toLocaleString("en") + (isPartial ? "+" : "");
  const total = <a class="number plain" href={to("runs", filterOf(cause))} aria-label={`${number} ${cause.count === 1 ? "run" : "runs"}`}>{number}</a>;
  const name = <a href={to("run", { id: cause.sample })} data-row><bdi>{cause.bug?.place ?? (cause.step || "A step")}</bdi> in <bdi>{cause.workflow}</bdi></a>;
  const error = (cause.isOfCleanup ? "A cancelled run has not undone its work. " : "") + (cause.text || cause.failure);
  const began = isPartial ? <>seen <Ago at={cause.last} /></> : <Began of={cause} history={history} isBrief={!isLarge} />;
  const last = cause.count > 1 && !isPartial && <>last <Ago at={cause.last} /></>;
  if (!isLarge) {
    const { acknowledged } = cause;
    return (
      <li class={cause.status === "ERROR" && !acknowledged && cause.isCurrent ? "cause bad" : "cause"}>
        {total}
        <h3>{name}</h3>
        <bdi class="short soft" title={error}>{error}</bdi>
        <span class="soft when">{acknowledged ? <>acknowledged by <bdi>{acknowledged.by}</bdi> <Ago at={acknowledged.at} /></> : (!cause.isCurrent && last) || began}</span>
        <p class="links"><Buttons cause={cause} /></p>
      </li>
    );
  }
  return (
    <li class="card bad">
      {total}
      <div>
        <h3>{name}</h3>
        <p class="error"><bdi>{error}</bdi></p>
        <p class="soft">{began}{last && <> · {last}</>}</p>
        {cause.parents.length > 0 && <Parents of={cause.parents} />}
      </div>
      <p class="links"><a class="button spare" href={to("run", { id: cause.sample })}>Open the latest</a><Buttons cause={cause} /></p>
    </li>
  );
}

/** Says when something began, and the deployment shortly before it: "began 23:16, 3 min after version 0.14 was deployed". */
function Began({ of: { first: at, workflow, versions }, history, isBrief }: { of: Incident; history: History | undefined; isBrief: boolean }) {
  zone.use();
  const since = history && deploymentBefore(history, workflow, at);
  if (!since || !versions.includes(since.version)) return <>began {clock(at)}</>;
  const version = <a href={to("compare", { workflow, one: since.version })}>version {since.version}</a>;
  const delay = at - since.at < 1000 ? "right" : duration(at - since.at, true);
  return <>began {clock(at)}, {isBrief ? <>after {version}</> : <>{delay} after {version} was deployed</>}</>;
}

function Parents({ of }: { of: Failures[] }) {
  return (
    <p class="soft">
      Also failed as a result:{" "}
      {of.map((one, index) => <span key={index}>{index > 0 && ", "}<a href={to("runs", filterOf(one))}>{count(one.count, "parent run")} of <bdi>{one.workflow}</bdi></a></span>)}
    </p>
  );
}

/** Marks a cause as known, or withdraws that. */
export function acknowledge({ workflow, status, step, failure, cause }: Failures, withdraw: boolean): Promise<unknown> {
  return write("AcknowledgeCause", { wf_spec: workflow, status, step, failure_name: failure, cause, withdraw });
}

function Buttons({ cause }: { cause: Incident }) {
  if (!useIsPermitted("repair")) return null;
  if (cause.wrapsError) return <a class="button" href={to("repair", { ...filterOf(cause), does: "rescue" })}>Repair them</a>;
  if (cause.status !== "ERROR") return null;
  return (
    <>
      {cause.count > 1 && <a class="button" href={to("repair", filterOf(cause))}>Repair them</a>}
      <IfPermitted to="operate">
        {cause.hasFailedSince && <Action act={() => acknowledge(cause, false)}>Acknowledge the later ones</Action>}
        <Action act={() => acknowledge(cause, Boolean(cause.acknowledged))}>{cause.acknowledged ? "Undo" : "Acknowledge"}</Action>
      </IfPermitted>
    </>
  );
}
