// The page "Repairs": changes of many runs. The server changes one run as a trial, then the others; this page shows the progress.

import { useRef, useState } from "preact/hooks";
import { change, go, to } from "../address";
import { maskedNames, ValueChanges } from "../correction";
import { isPoint } from "../diagram/shapes";
import { useDraft } from "../drafts";
import { flatLines } from "../folding";
import { Action, Ago, Blank, Choice, LongList, RunName, Section, Trouble, Waiting } from "../parts";
import { IfPermitted } from "../permitted";
import { RunRows, sentence } from "../rows";
import { useView, write } from "../server";
import { useListView } from "../steady";
import type { Repair, Row, RunResult, Workflow } from "../shapes";
import { count, decimalMark, zoneName } from "../text";
import { Preview, TaskSelection } from "./rescue";

interface Words { act: string; done: string; trial: string; results: Record<RunResult["result"], [word: string, tone: string]> }
const WORDS: Record<string, Words> = {
  rescue: {
    act: "Rescue", done: "rescued", trial: "The trial has succeeded: its run got past the step.",
    results: { good: ["continues", "good"], same: ["same error", "bad"], other: ["other error", "bad"], refused: ["refused", "bad"] },
  },
  resume: {
    act: "Resume", done: "resumed", trial: "The trial run was resumed.",
    results: { good: ["continues", "good"], same: ["still stopped", "bad"], other: ["failed", "bad"], refused: ["refused", "bad"] },
  },
  stop: {
    act: "Stop", done: "stopped", trial: "The trial run is stopped. It can be resumed.",
    results: { good: ["stopped", "good"], same: ["still running", "bad"], other: ["already ended", "wait"], refused: ["refused", "bad"] },
  },
  cancel: {
    act: "Cancel", done: "cancelled", trial: "The trial run is cancelled.",
    results: { good: ["cancelled", "good"], same: ["not cancelled", "bad"], other: ["already ended", "wait"], refused: ["refused", "bad"] },
  },
  delete: {
    act: "Delete", done: "deleted", trial: "The trial run is deleted.",
    results: { good: ["deleted", "good"], same: ["still there", "bad"], other: ["still there", "bad"], refused: ["refused", "bad"] },
  },
  migrate: {
    act: "Migrate", done: "migrated", trial: "The trial run follows the plan.",
    results: { good: ["migrated", "good"], same: ["migrated, but failed again", "bad"], other: ["failed", "bad"], refused: ["refused", "bad"] },
  },
  rerun: {
    act: "Rerun", done: "rerun", trial: "The rerun of the trial has passed the step.",
    results: { good: ["rerun", "good"], same: ["failed", "bad"], other: ["other error", "bad"], refused: ["refused", "bad"] },
  },
};
// A newer server may have further actions.
const OTHER_WORDS: Words = {
  act: "Change", done: "changed", trial: "The trial has succeeded.",
  results: { good: ["changed", "good"], same: ["unchanged", "bad"], other: ["failed", "bad"], refused: ["refused", "bad"] },
};
// The choices for runs of a status, the default first.
const CHOICES: Record<string, string[]> = {
  ERROR: ["rescue", "skip", "rerun", "cancel"], HALTED: ["resume", "rerun", "cancel"], RUNNING: ["stop", "cancel"], STARTING: ["cancel"],
  COMPLETED: ["rerun"], EXCEPTION: ["rerun", "rescue"],
};
const CHOICE_TITLES: Record<string, string> = {
  rescue: "rescue them", skip: "rescue them, skipping the failed step", resume: "resume them", rerun: "rerun them from a step",
  stop: "stop them", cancel: "cancel them for good",
};
// Height of a result.
const ROW = 40;
const RATES = [1, 5, 20, 100];

function wordsOf(does: string): Words {
  return WORDS[does] ?? OTHER_WORDS;
}

export function RepairPage({ fields }: { fields: URLSearchParams }) {
  const id = fields.get("id");
  if (id) return <RepairDetails id={id} all={Number(fields.get("of") ?? 0)} hasAllResults={fields.has("all")} />;
  const { does = "", ...filter } = Object.fromEntries(fields);
  return filter.workflow ? <Plan filter={filter} suggested={does} /> : <All />;
}

// Actions on selected runs -> the statuses for which they are available.
const FOR: Record<string, string[]> = {
  rescue: ["ERROR"], resume: ["HALTED"], stop: ["STARTING", "RUNNING"], cancel: ["STARTING", "RUNNING", "HALTED", "ERROR"],
  delete: ["COMPLETED", "HALTED", "ERROR", "EXCEPTION"],
};
// Actions that need a confirmation, because they are irreversible or affect other people.
const ASKS: Record<string, string> = { stop: "Stop", cancel: "Permanently cancel", delete: "Permanently delete" };

/** Actions on the runs that are selected in a list. The server executes them one after the other. */
export function SelectionActions({ rows, clear }: { rows: Row[]; clear: () => void }) {
  const begin = async (does: string, meant: Row[]) => {
    const names = [...new Set(meant.map(({ workflow }) => workflow))];
    const request = { does, runs: meant.map(({ id }) => id), workflow: names.length === 1 ? names[0] : "" };
    const { id } = await write<{ id: string }>("CreateRepair", request);
    go("repair", { id, of: String(meant.length) });
  };
  return (
    <div class="actions" role="group" aria-label="Selected runs">
      <span role="status">{rows.length > 0 && `${rows.length} selected`}</span>
      {Object.entries(FOR).map(([does, statuses]) => {
        const meant = rows.filter(({ status }) => statuses.includes(status));
        const ask = ASKS[does] && `${ASKS[does]} ${count(meant.length, "run")}?`;
        return meant.length > 0 && (
          <Action key={does} act={() => begin(does, meant)} {...(ask ? { ask } : {})}>{`${wordsOf(does).act} ${meant.length}`}</Action>
        );
      })}
      {rows.length === 2 && <a class="button" href={to("compare", { one: rows[0]!.id, other: rows[1]!.id })}>Compare</a>}
      {rows.length > 0 && <button type="button" class="quiet" onClick={clear}>Clear selection</button>}
    </div>
  );
}

/** Returns the subject of a repair. Selected runs may belong to several workflows. */
export function subject({ workflow }: Repair): string {
  return workflow || "selected runs";
}

/** Describes the progress of a repair in a few words. */
export function progress(repair: Repair): string {
  const { done } = wordsOf(repair.does);
  const failed = repair.same + repair.other + repair.refused + repair.pending;
  const state = { tries: "trying one", tried: "waiting for you", works: "working", paused: "paused", stopped: "stopped", done: "done" }[repair.state];
  return `${repair.isIncomplete ? "incomplete" : state}, ${(repair.good - repair.pending).toLocaleString("en")} ${done}${failed ? `, ${failed.toLocaleString("en")} not` : ""}`;
}

function All() {
  const { data, error } = useListView<{ repairs: Repair[] }>("repairs", {}, 5);
  if (!data) return <Blank error={error} />;
  return (
    <>
      <h1>Repairs</h1>
      <Trouble error={error} />
      {!data.repairs.length && <p class="empty">There have been no repairs yet. <a href={to("runs", { status: "ERROR" })}>Show failed runs</a></p>}
      {data.repairs.length > 0 && (
        <table aria-label="Repairs">
          <thead><tr><th>Workflow</th><th>Result</th><th class="spare">Failure</th><th class="end">Started</th></tr></thead>
          <tbody>
            {data.repairs.map((repair) => (
              <tr key={repair.id}>
                <td><a class="run" href={to("repair", { id: repair.id })} data-row><bdi class="name">{subject(repair)}</bdi></a></td>
                <td>{progress(repair)}</td>
                <td class="spare"><bdi class="soft">{[repair.step, repair.cause].filter(Boolean).join(": ")}</bdi></td>
                <td class="end"><Ago at={repair.created} /></td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </>
  );
}

/** `runs` has the ids of all runs if the server cannot select them by these filters. It then changes them without a trial. */
interface RepairPlan { count: number; isMore: boolean; rows: Row[]; runs: string[] | null; wereRerun: number; refusal: string; canForce: boolean; isOutdated: boolean; hasNothingToSkip: boolean }

/** Previews a repair and the runs that it would change. */
function Plan({ filter, suggested }: { filter: Record<string, string>; suggested: string }) {
  const matches = useView<RepairPlan>("repair-plan", filter, 10);
  const choices = (CHOICES[filter.status ?? ""] ?? CHOICES.ERROR!).filter((name) => name !== "skip" || !matches.data?.hasNothingToSkip);
  const [chosen, choose] = useState(suggested);
  const [migrates, setMigrates] = useState(false);
  const [force, setForce] = useState(false);
  const task = useDraft(`repair task ${filter.workflow}`);
  const choice = choices.includes(chosen) ? chosen : matches.data?.refusal && !matches.data.canForce && !matches.data.rows[0]?.id.includes("_") ? "rerun" : choices[0]!;
  const does = choice === "skip" ? "rescue" : choice;
  const [repeats, setRepeats] = useState(false);
  // A rerun leaves out some of the runs that match.
  const reruns = useView<RepairPlan>(does === "rerun" ? "repair-plan" : "", { ...filter, does, force: repeats ? "1" : "" }, 10);
  // The form stays while the plan of another choice loads.
  const latestReruns = useRef(reruns.data);
  latestReruns.current = reruns.data ?? latestReruns.current;
  const { data, error } = does === "rerun" ? { data: latestReruns.current, error: reruns.error } : matches;
  const isFailed = hasFailed(filter);
  if (!data) return <Blank error={error} />;
  const { act } = wordsOf(does);
  const number = data.isMore ? `more than ${count(data.count, "run")}` : count(data.count, "run");
  const errors = new Map(data.rows.map(({ stands }) => [`${stands?.subject} ${stands?.cause}`, stands]));
  const [first] = errors.values();
  const hasTask = Boolean(task.texts.name) && !data.runs;
  const button = hasTask ? "Find these runs" : data.count === 1 ? `${act} it` : data.runs ? `${act} all ${data.count}` : "Try it with one";
  const question = data.runs && ASKS[does] ? { ask: `${ASKS[does]} ${number}?` } : {};
  const options = does === "rescue" ? { migrates, force } : does === "rerun" ? { migrates } : {};
  const begin = async (more: object = {}) => {
    const selection = hasTask ? { task: { texts: task.texts, zone: zoneName(), mark: decimalMark() } } : data.runs ? { runs: data.runs } : {};
    const { id } = await write<{ id: string }>("CreateRepair", { does, skips: choice === "skip", filter, ...options, ...selection, ...more });
    task.discard();
    go("repair", { id, of: data.isMore || hasTask ? undefined : String(data.count) });
  };
  return (
    <>
      <h1>{data.count ? `${act} ${number}` : "No matching run"}</h1>
      <Trouble error={error} />
      {does === "rescue" && first && (
        <p class="error large"><bdi>{errors.size === 1 ? `${first.subject}: ${sentence(first)}` : `${errors.size} different errors`}</bdi></p>
      )}
      {does === "rerun" && (data.wereRerun > 0 || (repeats && !isFailed)) && (
        <p class="gaps" role="note">
          {data.wereRerun > 0 && `${count(data.wereRerun, "run has", "runs have")} been rerun already, so this leaves ${data.wereRerun > 1 ? "them" : "it"} out. `}
          {!isFailed && <Choice isOn={repeats} set={setRepeats}>Force it: repeat earlier reruns with all their effects, also for signed runs</Choice>}
        </p>
      )}
      {data.count > 0 ? (
        <section class="repair" aria-label={act}>
          {data.refusal && <p>The newest run {data.canForce ? "has reacted to its failure" : "cannot be rescued"}. <bdi>{data.refusal}</bdi></p>}
          {data.count > 1 && !data.runs && <p>The server begins with one run. The others follow only after you have seen the result.</p>}
          {!data.runs && <TaskSelection draft={task} />}
          <div class="actions">
            {choices.length > 1 && (
              <label>What to do <select value={choice} onChange={(event) => choose(event.currentTarget.value)}>
                {choices.map((name) => <option key={name} value={name}>{CHOICE_TITLES[name]}</option>)}
              </select></label>
            )}
            {(does === "rerun" || (does === "rescue" && data.isOutdated)) && <Choice isOn={migrates} set={setMigrates}>with the latest version</Choice>}
            {does === "rescue" && <Choice isOn={force} set={setForce}>even if they have reacted to their failure</Choice>}
            {does !== "rerun" && (force || filter.status !== "EXCEPTION") && <IfPermitted to="repair"><Action isMain act={() => begin()} {...question}>{button}</Action></IfPermitted>}
          </div>
          {does === "rerun" && <RerunPlan filter={filter} button={button} begin={begin} hasTask={hasTask} isForced={repeats} force={setRepeats} />}
        </section>
      ) : <p class="empty">They may have been repaired already. <a href={to("repair")}>All repairs</a></p>}
      {data.rows.length > 0 && <RunRows lines={flatLines(data.rows)} label="Runs, newest first" />}
    </>
  );
}

function hasFailed({ status }: Record<string, string>): boolean {
  return status === "ERROR" || status === "EXCEPTION";
}

/** Asks from which step the runs are rerun, and with which other values. */
function RerunPlan({ filter, button, begin, hasTask, isForced, force }: {
  filter: Record<string, string>; button: string; hasTask: boolean; begin: (more: object) => Promise<void>; isForced: boolean; force: (isOn: boolean) => void;
}) {
  const { data, error } = useView<{ workflow: Workflow }>("workflow", { name: filter.workflow, version: filter.version }, 60);
  const declared = data?.workflow.threads[0]?.variables.filter(({ isInherited }) => !isInherited) ?? [];
  const draft = useDraft(`rerun-all ${filter.workflow}`, maskedNames(declared));
  const [chosen, choose] = useState("");
  if (!data) return <Waiting error={error} />;
  const steps = data.workflow.threads.flatMap((thread) => thread.nodes).filter((node) => !isPoint(node));
  const step = chosen || (steps.find(({ title }) => title === filter.step)?.name ?? "");
  const hasValues = Object.keys(draft.texts).length > 0;
  const act = async () => {
    await begin({ step, force: isForced && (hasValues || !hasFailed(filter)), texts: draft.texts, zone: zoneName(), mark: decimalMark() });
    draft.discard();
  };
  return (
    <form class="start form" onSubmit={(event) => event.preventDefault()}>
      <p>Each rerun is a new run that keeps the results of the earlier steps, and executes this step and the later ones again. The old runs stay as they are.</p>
      <label>From step <select value={step} onChange={(event) => choose(event.currentTarget.value)}>
        <option value="">{hasTask ? "that of the task" : "choose one"}</option>
        {steps.map(({ name, title, lines }) => <option key={name} value={name}>{[title, ...lines.map(([, line]) => line)].join(":")}</option>)}
      </select></label>
      <ValueChanges declared={declared} values={[]} draft={draft} />
      {hasValues && <Choice isOn={isForced} set={force}>Force it, even if it overrides signatures or repeats completed work</Choice>}
      <IfPermitted to="repair"><Action isMain act={act}>{button}</Action></IfPermitted>
    </form>
  );
}

/** A repair in progress. Every user sees the same state. */
function RepairDetails({ id, all, hasAllResults }: { id: string; all: number; hasAllResults: boolean }) {
  const [seconds, ask] = useState(1);
  const { data, error } = useView<Repair & { told: RunResult[]; canMigrate: boolean }>("repair", { id, all: hasAllResults ? "1" : undefined }, hasAllResults ? 10 * seconds : seconds);
  if (!data) return <Blank error={error} />;
  const pause = data.open || data.state === "tries" || data.state === "works" ? 1 : 10;
  if (pause !== seconds) ask(pause);
  const { act, done, results } = wordsOf(data.does);
  const over = data.good + data.same + data.other + data.refused;
  const isDone = data.state === "done" && !data.open;
  const good = data.good - data.pending;
  const heading = isDone ? `${good === over ? count(over, "run") : `${good.toLocaleString("en")} of ${count(over, "run")}`} ${done}` : `${act} ${all ? count(all, "run") : "runs"}`;
  return (
    <>
      <h1>{heading}</h1>
      <p class="soft">
        {data.workflow ? <a href={to("workflow", { name: data.workflow })}><bdi>{data.workflow}</bdi></a> : "of several workflows"}
        {data.step && data.step !== data.workflow && <> · <bdi>{data.step}</bdi></>}{data.cause && <> · <bdi>{data.cause}</bdi></>}{data.skips && " · the failed step is skipped"}
        {data.choices.map((choice) => <span key={choice}> · <bdi>{choice}</bdi></span>)}
        {data.plan && <> · plan <bdi>{data.plan}</bdi></>}{data.from && <> · from <bdi>{data.from}</bdi></>}
        {data.variables.length > 0 && <> with a different <bdi>{data.variables.join(", ")}</bdi></>} · started <Ago at={data.created} />
      </p>
      <Trouble error={error} />
      <Preview repair={data} />
      <Controls repair={data} all={all || (data.preview?.runs ?? 0)} over={over} canMigrate={data.canMigrate} />
      {data.told.length > 0 && (
        <Section title="Results" aside={over > data.told.length && !hasAllResults && (
          <span class="soft">the last {data.told.length} of {over.toLocaleString("en")}, <button type="button" onClick={() => change({ all: "1" })}>Show all</button></span>
        )}>
          <LongList items={data.told} height={ROW} label="Results" at={-1} draw={({ run, result, text, isPending }) => (
            <div class="result">
              <RunName id={run} about={[]} />
              <bdi class="short soft" title={text}>{result === "good" && !["rerun", "migrate"].includes(data.does) && !data.migrates ? "" : text}</bdi>
              <span class={`status ${isPending ? "wait" : results[result][1]}`}>{isPending ? "moves later" : results[result][0]}</span>
            </div>
          )} />
        </Section>
      )}
    </>
  );
}

function Controls({ repair, all, over, canMigrate }: { repair: Repair; all: number; over: number; canMigrate: boolean }) {
  const { act, trial } = wordsOf(repair.does);
  const [rate, choose] = useState(repair.rate);
  const order = (state: string) => () => write("ChangeRepair", { id: repair.id, state, rate });
  const left = Math.max(0, all - over);
  const others = left ? `${act} the other ${left.toLocaleString("en")}` : `${act} the others`;
  const isUntried = repair.state === "tried" && over === 0;
  const words: Record<Repair["state"], string> = {
    tries: repair.preview?.isComplete === false ? "Finding the runs…" : "Trying one run…",
    tried: isUntried ? "Nothing has been changed yet." : trial,
    works: `Working, up to ${repair.rate} per second. It stops automatically if a run fails with the same error again.`,
    paused: "Paused.",
    stopped: over > 1 ? "Stopped: a run failed with the same error again." : "The trial run did not continue. No other run was changed.",
    done: repair.open ? "Finishing the last runs." : repair.isEndedEarly ? "Ended before all runs were examined." : over ? "" : "No matching run was left.",
  };
  return (
    <section class="repair" aria-label={act}>
      {all > 0 && <progress max={all} value={Math.min(over, all)} aria-label="Processed runs" />}
      {words[repair.state] && <p role="status">{words[repair.state]}</p>}
      {repair.state !== "done" && (
        <div class="actions">
          {isUntried && <IfPermitted to="repair"><Action isMain act={order("tries")}>Try it with one</Action></IfPermitted>}
          {!isUntried && (repair.state === "tried" || repair.state === "paused") && (
            <>
              <label>Speed <select value={String(rate)} onChange={(event) => choose(Number(event.currentTarget.value))}>
                {[...new Set([...RATES, repair.rate])].sort((one, other) => one - other).map((each) => <option key={each} value={each}>{each} per second</option>)}
              </select></label>
              <IfPermitted to="repair"><Action isMain act={order("works")}>{others}</Action></IfPermitted>
            </>
          )}
          {canMigrate && <IfPermitted to="repair"><Action isMain act={() => write("ChangeRepair", { id: repair.id, state: "tries", migrates: true })}>Try one with the latest version</Action></IfPermitted>}
          {repair.state === "stopped" && <IfPermitted to="repair"><Action isMain={!canMigrate} act={order("tries")}>Try one again</Action></IfPermitted>}
          {repair.state === "stopped" && <IfPermitted to="repair"><Action act={order("works")}>Continue anyway</Action></IfPermitted>}
          {repair.state === "works" && <IfPermitted to="repair"><Action isMain act={order("paused")}>Pause</Action></IfPermitted>}
          {repair.state !== "works" && repair.state !== "tries" && <IfPermitted to="repair"><Action act={order("done")}>End the repair</Action></IfPermitted>}
        </div>
      )}
      {repair.state === "works" && <p class="soft">The server does the work. You can close this page, or share its address.</p>}
    </section>
  );
}
