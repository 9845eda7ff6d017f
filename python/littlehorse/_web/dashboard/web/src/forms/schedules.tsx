// The schedules of a workflow, with their latest starts and the form that changes one.

import { useState } from "preact/hooks";
import { to } from "../address";
import { type Draft, useDraft } from "../drafts";
import { Fields, type FieldSpec } from "../fields";
import { Action, pressMainButton, Section, Until, Values } from "../parts";
import { IfPermitted } from "../permitted";
import { submit, write } from "../server";
import type { Named } from "../shapes";

/** Times that are text are in the zone of the schedule, and name it. */
interface Start { time: string; outcome: string; run: string | null; reason: string; isManual: boolean }
export interface Schedule {
  id: string; workflow: string; cron: string; words: string; zone: string; overlap: string; catchUp: string; isPaused: boolean;
  next: number | null; nextText: string; inputs: Named[]; starts: Start[];
  hasEnded: boolean; firstDate: string; lastDate: string; declaration: string;
}

export const WHEN_HELP = "Minute, hour, day of month, month, day of week; 0 9 * * MON is every Monday at nine. Or an interval: every 15 min.";
const OVERLAPS: Record<string, string> = { allow: "", skip: "is skipped", wait: "waits", replace: "cancels that run" };
const CATCH_UPS: Record<string, string> = { all: "", latest: "Only the latest missed start is made up for.", none: "Missed starts are not made up for." };

/** The fields for the options, with the values of an existing schedule. */
export function optionFields(before?: Schedule): FieldSpec[] {
  const field = (name: string, title: string, help: string, text?: string) =>
    ({ name, title, help, type: "ID", isRequired: Boolean(before), value: text ? { type: "STR", text } : null });
  return [
    field("zone", "Time zone", `Such as Europe/Berlin.${before ? "" : " By default that of the server."}`, before?.zone),
    { ...field("first_date", "First date", "Such as 2027-01-31.", before?.firstDate), isRequired: false },
    { ...field("last_date", "Last date", "", before?.lastDate), isRequired: false },
    { ...field("overlap", "If the previous run is still open", "", before?.overlap ?? "wait"), isRequired: true, choices: Object.keys(OVERLAPS) },
    { ...field("catch-up", "Missed starts to make up for", "", before?.catchUp ?? "all"), isRequired: true, choices: Object.keys(CATCH_UPS) },
  ];
}

/** The options that the user has entered, as fields of a ChangeScheduleRequest. */
export function enteredOptions({ texts }: Draft): Record<string, string | number> {
  const entered = { time_zone: texts.zone?.trim(), overlap: texts.overlap?.toUpperCase(), catch_up: texts["catch-up"]?.toUpperCase() };
  const dates = ["first_date", "last_date"].filter((name) => name in texts).map((name) => [name, dateNumber(texts[name]?.trim() ?? "")]);
  return Object.fromEntries([...Object.entries(entered).filter(([, text]) => text), ...dates]);
}

/** Returns a date as a schedule stores it, where 0 stands for none. Throws an error for any other text. */
function dateNumber(text: string): number {
  if (text && !/^\d{4}-\d\d-\d\d$/.test(text)) throw new Error("Write a date as 2027-01-31.");
  return Number(text.replaceAll("-", ""));
}

export function Schedules({ schedules }: { schedules: Schedule[] }) {
  if (!schedules.length) return null;
  const sorted = [...schedules].sort((one, other) => one.id.localeCompare(other.id));
  return <Section title="Schedules"><ul class="cards">{sorted.map((one) => <ScheduleCard key={one.id} schedule={one} />)}</ul></Section>;
}

function ScheduleCard({ schedule }: { schedule: Schedule }) {
  const { id, isPaused, starts } = schedule;
  const [isEdited, setEdited] = useState(false);
  const latest = starts.find(({ outcome }) => outcome !== "waiting");
  const problem = latest && !latest.run ? latest : null;
  const dates = [schedule.firstDate && `from ${schedule.firstDate}`, schedule.lastDate && `until ${schedule.lastDate}`].filter(Boolean).join(" ");
  return (
    <li class={problem ? "card bad" : "card"}>
      <div>
        <h3><code>{schedule.cron}</code> <bdi class="soft">{id}</bdi></h3>
        {schedule.words && <p>It {schedule.hasEnded ? "started" : "starts"} a run {schedule.words} ({schedule.zone}).</p>}
        {dates && <p>{schedule.hasEnded ? "It has ended. It applied" : "It applies"} {dates}.</p>}
        {isPaused && <p>Paused. Its times are in {schedule.zone}.</p>}
        {schedule.next !== null && <p>Starts next at {schedule.nextText}, <Until at={schedule.next} /></p>}
        <p class="soft">{OVERLAPS[schedule.overlap] && `While the previous run is open, a start ${OVERLAPS[schedule.overlap]}. `}{CATCH_UPS[schedule.catchUp]}</p>
        <Values of={schedule.inputs} />
        {problem && <p class="bad">It could not start a run at {problem.time}: <bdi>{problem.reason}</bdi></p>}
        {starts.length > 0 && <Starts starts={starts} />}
        {isEdited && <ScheduleForm schedule={schedule} done={() => setEdited(false)} />}
      </div>
      <IfPermitted to="operate">
        <p class="links">
          <Action act={() => submit("ChangeSchedule", { id, run_id: "" }, {})} ask={`Start a run of ${id} now?`}>Run now</Action>
          <Action act={() => submit("ChangeSchedule", { id, is_paused: !isPaused }, {})}>{isPaused ? "Resume" : "Pause"}</Action>
          <button type="button" aria-expanded={isEdited} onClick={() => setEdited(!isEdited)}>Change</button>
          <Action act={() => write("DeleteScheduledWfRun", { id: { id } })} ask={`Delete schedule ${id}? ${schedule.declaration}`.trim()}>Delete</Action>
        </p>
      </IfPermitted>
    </li>
  );
}

function Starts({ starts }: { starts: Start[] }) {
  return (
    <details>
      <summary>Latest starts</summary>
      {starts.map(({ time, outcome, run, reason, isManual }, index) => (
        <p key={index}>
          {time}{isManual && ", on request"}: {run ? <a href={to("run", { id: run })}>{outcome}</a> : outcome}
          {reason && <span class="soft"> (<bdi>{reason}</bdi>)</span>}
        </p>
      ))}
    </details>
  );
}

function ScheduleForm({ schedule, done }: { schedule: Schedule; done: () => void }) {
  const draft = useDraft(`schedule ${schedule.id}`);
  const when: FieldSpec = { name: "cron", title: "When", help: WHEN_HELP, type: "ID", isRequired: true, value: { type: "STR", text: schedule.cron } };
  const save = async () => {
    const cron = draft.texts.cron === undefined ? {} : { cron: draft.texts.cron?.trim() ?? "" };
    await submit("ChangeSchedule", { id: schedule.id, ...cron, ...enteredOptions(draft) }, {});
    draft.discard();
  };
  const cancel = () => {
    draft.discard();
    done();
  };
  return (
    <form onSubmit={pressMainButton}>
      {schedule.declaration && <p class="gaps" role="note"><bdi>{schedule.declaration}</bdi></p>}
      <Fields draft={draft} fields={[when, ...optionFields(schedule)]} />
      <p class="soft">To change its inputs, use the form that starts a run, with the id of this schedule, and replace it.</p>
      <p class="actions"><Action isMain act={save} done={done}>Save</Action><button type="button" onClick={cancel}>Cancel</button></p>
      {/* A form with several fields ignores Enter unless it has such a button. */}
      <button hidden />
    </form>
  );
}
