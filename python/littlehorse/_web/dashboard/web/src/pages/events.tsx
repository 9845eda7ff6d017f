// The page "Events": runs that wait for an event, and events that no run has consumed.

import { change, to } from "../address";
import { useDraft } from "../drafts";
import { Fields } from "../fields";
import { EventContent } from "../forms/event";
import { Action, Ago, Blank, RunName, Section, Short, Took, Trouble } from "../parts";
import { IfPermitted } from "../permitted";
import { submit, useView, write } from "../server";
import { useListView } from "../steady";
import type { Named, Value } from "../shapes";

interface Event { name: string; hasKeys: boolean }
interface WaitingRun { event: string; run: string; workflow: string; about: Named[]; key: string; since: number }
interface UnclaimedEvent { event: string; key: string; run: string; came: number; content: Value }
/** The fields of the address at which a list of one event continues. */
type Continuation = { name: string; list: string; after: string };
interface Events { events: Event[]; waiting: WaitingRun[]; loose: UnclaimedEvent[]; more: Continuation[] }

export function EventsPage({ fields }: { fields: URLSearchParams }) {
  const name = fields.get("name") ?? "";
  const after = fields.get("after") ?? "";
  const { data, error } = useListView<Events>("events", { name, list: fields.get("list") ?? "", after }, 5);
  const { data: all } = useView<{ definitions: { name: string }[] }>("definitions", { kind: "event" }, 60);
  if (!data) return <Blank error={error} />;
  const keyed = data.events.filter(({ hasKeys }) => hasKeys);
  const more = (isWaiting: boolean) => {
    const lists = data.more.filter(({ list }) => (list === "waiting") === isWaiting);
    return lists.length > 0 && (
      <p class="pager">
        <span class="soft">These are the oldest.</span>
        {lists.map((one) => <a key={`${one.name} ${one.list}`} class="button" href={to("events", one)}>Later ones of <bdi>{one.name}</bdi>{one.list === "runs" && " for runs"}</a>)}
      </p>
    );
  };
  return (
    <>
      <header class="row">
        <h1>Events</h1>
        {(all?.definitions.length ?? 0) > 1 && (
          <label>Event <select value={name} onChange={(event) => change({ name: event.currentTarget.value, list: undefined, after: undefined }, true)}>
            <option value="">any</option>
            {all!.definitions.map((one) => <option key={one.name} value={one.name}>{one.name}</option>)}
          </select></label>
        )}
      </header>
      <Trouble error={error} />
      {after && <p><a href={to("events", { name })}>Back to the oldest</a></p>}
      {!data.events.length && <p class="empty">No event is registered yet. A workflow that waits for one registers it.</p>}
      {data.events.length > 0 && (
        <Section title="Runs waiting for an event">
          {data.waiting.length ? <Waits rows={data.waiting} /> : <p class="soft">No run is waiting for an event.</p>}
          {more(true)}
        </Section>
      )}
      {data.loose.length > 0 && (
        <Section title="Events without a matching run">
          <UnclaimedEvents rows={data.loose} />
          {more(false)}
        </Section>
      )}
      {keyed.length > 0 && <Send waiting={data.waiting} events={keyed} />}
    </>
  );
}

function Waits({ rows }: { rows: WaitingRun[] }) {
  const hasKeys = rows.some(({ key }) => key);
  return (
    <table aria-label="Runs waiting for an event" class="events">
      <thead><tr><th>Event</th><th>Run</th>{hasKeys && <th>Key</th>}<th class="end">Waiting for</th></tr></thead>
      <tbody>
        {rows.map((row) => (
          <tr key={`${row.run} ${row.event} ${row.since}`}>
            <td><bdi>{row.event}</bdi></td>
            <td><RunName id={row.run} about={row.about} /></td>
            {hasKeys && <td><bdi>{row.key}</bdi></td>}
            <td class="end"><Took from={row.since} to={null} /></td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

function UnclaimedEvents({ rows }: { rows: UnclaimedEvent[] }) {
  return (
    <table aria-label="Events without a matching run" class="events">
      <thead><tr><th>Event</th><th>For</th><th class="spare">Content</th><th class="end">Received</th><td /></tr></thead>
      <tbody>
        {rows.map((row, index) => (
          <tr key={`${row.event} ${row.key} ${row.run} ${row.came} ${rows.slice(0, index).filter(({ key, came }) => key === row.key && came === row.came).length}`}>
            <td><bdi>{row.event}</bdi></td>
            <td>{row.run ? <a href={to("run", { id: row.run })}><bdi>{row.run}</bdi></a> : <>key <bdi>{row.key}</bdi></>}</td>
            <td class="spare"><Short of={row.content} /></td>
            <td class="end"><Ago at={row.came} /></td>
            <td class="end">{!row.run && (
              <IfPermitted to="send"><Action ask={`Delete all events ${row.event} with key ${row.key}?`}
                act={() => write("DeleteCorrelatedEvent", { id: { key: row.key, externalEventDefId: { name: row.event } } })}>Delete</Action></IfPermitted>
            )}</td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

/** Sends an event with a key, for any run that waits for this key. Events for one run are sent on its page. */
function Send({ events, waiting }: { events: Event[]; waiting: WaitingRun[] }) {
  const draft = useDraft("event with key");
  const event = events.find((one) => one.name === draft.texts.event) ?? events[0]!;
  // The type of the content is that of a run which waits for it.
  const receivers = waiting.filter((one) => one.event === event.name);
  const run = (receivers.find(({ key }) => key === draft.texts.key?.trim()) ?? receivers.at(-1))?.run ?? "";
  const send = async () => {
    const { event: _, key, ...content } = draft.texts;
    if (!key?.trim()) throw new Error("“Key” is needed.");
    await draft.check(submit("PutCorrelatedEvent", { key: key.trim(), externalEventDefId: { name: event.name } }, content, { like: run }));
  };
  const choose = (name: string) => {
    draft.reset("content");
    draft.enter("event", name);
  };
  return (
    <Section title="Send an event">
      <div class="inline-form">
        <label class="field"><span>Event</span>
          <select value={event.name} onChange={(changed) => choose(changed.currentTarget.value)}>
            {events.map((one) => <option key={one.name} value={one.name}>{one.name}</option>)}
          </select>
        </label>
        <Fields draft={draft} fields={[{ name: "key", title: "Key", help: "", type: "ID", isRequired: true }]} />
        <EventContent name={event.name} run={run} title="Content" draft={draft} />
        <IfPermitted to="send"><Action isMain act={send} done={() => draft.discard()}>Send it</Action></IfPermitted>
      </div>
    </Section>
  );
}
