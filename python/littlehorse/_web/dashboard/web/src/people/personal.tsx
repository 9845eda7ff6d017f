// The page "Messages and absence": how a person is told about forms, and who stands in.

import { useState } from "preact/hooks";
import { to } from "../address";
import { Action, Blank, Moment, pressMainButton, Section, Trouble } from "../parts";
import { useView, write } from "../server";

export interface Absence { person: string; from: number; until: number; deputy: string }
export interface Person {
  name: string; address: string; signInAddress: string; messages: string; wantsOutcomes: boolean;
  absence: Absence | null; deputyFor: Absence[]; hasChannel: boolean; error: string; warnings: string[];
}

export const MESSAGES: Record<string, string> = { AT_ONCE: "At once", DAILY: "A daily summary", NONE: "None" };

export function PersonalPage({ fields }: { fields: URLSearchParams }) {
  const name = fields.get("name") ?? "";
  const { data, error } = useView<Person>("person", { name }, 30);
  if (!data) return <Blank error={error} />;
  return (
    <div class="personal" key={data.name}>
      <header class="row"><h1>Messages and absence</h1><a href={to("inbox")}>All tasks</a></header>
      <p class="soft">For <bdi>{data.name}</bdi>.</p>
      <Trouble error={error} />
      {data.deputyFor.map((absence) => <p key={absence.person} class="notes">Deputy of <bdi>{absence.person}</bdi> <Period of={absence} />.</p>)}
      {!data.name.startsWith("group:") && <Section title="Absence"><AbsenceForm person={data} /></Section>}
      <Section title="Messages"><MessagesForm person={data} /></Section>
    </div>
  );
}

export function Period({ of }: { of: Absence }) {
  return <>from <Moment at={of.from} /> until <Moment at={of.until} /></>;
}

/** Returns the beginning of a day in the browser's zone, or of a later day. */
function startOf(day: string, addedDays = 0): number {
  const date = new Date(`${day}T00:00`);
  return date.setDate(date.getDate() + addedDays);
}

function AbsenceForm({ person: { name, absence, warnings } }: { person: Person }) {
  const [entered, enter] = useState({ first: "", last: "", deputy: "" });
  const input = (field: keyof typeof entered, type: "date" | "text") => (
    <input {...({ type } as { type: "text" })} value={entered[field]} autocomplete="off" autocapitalize="none" onInput={(event) => enter({ ...entered, [field]: event.currentTarget.value })} />
  );
  const save = async () => {
    if (!entered.last) throw new Error("Enter the last day of the absence.");
    const period = { fromMs: entered.first ? startOf(entered.first) : 0, untilMs: startOf(entered.last, 1) };
    await write("PutPerson", { name, absence: { ...period, deputy: entered.deputy.trim() } });
    enter({ first: "", last: "", deputy: "" });
  };
  return (
    <>
      <div role="status">
        {absence && <p class="saved">Absent <Period of={absence} />{absence.deputy && <>, with <bdi>{absence.deputy}</bdi> as the deputy</>}.</p>}
        {warnings.map((text) => <p key={text} class="notes"><bdi>{text}</bdi></p>)}
      </div>
      {absence && <p class="actions"><Action act={() => write("PutPerson", { name, absence: {} })}>End the absence</Action></p>}
      <form onSubmit={pressMainButton}>
        <label>First day (empty for now){input("first", "date")}</label>
        <label>Last day{input("last", "date")}</label>
        <label>Deputy{input("deputy", "text")}</label>
        <p class="soft">The name with which the colleague logs in. A deputy sees and answers the tasks that are assigned to <bdi>{name}</bdi>, and a signature names both.</p>
        <p class="actions"><Action isMain act={save}>{absence ? "Replace the absence" : "Save the absence"}</Action></p>
      </form>
    </>
  );
}

function MessagesForm({ person }: { person: Person }) {
  const [changes, change] = useState<Partial<Pick<Person, "address" | "messages" | "wantsOutcomes">>>({});
  const [isSaved, setSaved] = useState(false);
  const shown = { ...person, ...changes };
  const set = (more: typeof changes) => {
    setSaved(false);
    change({ ...changes, ...more });
  };
  return (
    <form onSubmit={pressMainButton}>
      {!person.hasChannel && <p class="notes">No messages are sent yet. An administrator can turn them on.</p>}
      {person.error && <p class="trouble">The last message was not delivered: <bdi>{person.error}</bdi></p>}
      <fieldset class="field">
        <legend>Messages about tasks</legend>
        <div class="choices">{Object.entries(MESSAGES).map(([choice, title]) => (
          <label key={choice} class="choice"><input type="radio" name="messages" checked={shown.messages === choice} onChange={() => set({ messages: choice })} /> {title}</label>
        ))}</div>
      </fieldset>
      {!person.name.startsWith("group:") && (
        <fieldset class="field">
          <legend>Messages about own cases</legend>
          <div class="choices">
            <label class="choice"><input type="checkbox" checked={shown.wantsOutcomes} onChange={(event) => set({ wantsOutcomes: event.currentTarget.checked })} /> When one ends</label>
          </div>
        </fieldset>
      )}
      <label>Address<input type="text" inputMode="email" autocapitalize="none" value={shown.address} placeholder={person.signInAddress} onInput={(event) => set({ address: event.currentTarget.value })} /></label>
      <p class="soft">Leave it empty for the e-mail address of the login. An administrator can also enter the URL of a chat.</p>
      <p class="actions">
        <Action isMain act={() => write("PutPerson", { name: person.name, ...changes })} done={() => setSaved(true)}>Save</Action>
        <span role="status" class="soft">{isSaved && "Saved."}</span>
      </p>
    </form>
  );
}
