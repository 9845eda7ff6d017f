// The page "Notifications": the receivers of new problems.

import { useState } from "preact/hooks";
import { to } from "../address";
import { useDraft, type Draft } from "../drafts";
import { Fields, type FieldSpec } from "../fields";
import { Action, Ago, Blank, Section, Trouble } from "../parts";
import { IfPermitted } from "../permitted";
import { useView, write } from "../server";
import { count, zoneName } from "../text";

interface Channel {
  name: string; target: string; format: string; smtp: string; tokenUrl: string; sender: string; topics: string[]; quiet: string; zone: string;
  sent: number; lastSent: number | null; failures: number; error: string;
}

const TOPICS: [topic: string, title: string][] = [
  ["failures", "a new cause of failures"], ["queues", "tasks that no worker takes"], ["waits", "an unusually long wait"], ["forms", "a form that nobody can answer"],
  ["schedules", "a schedule that has not started a run"], ["servers", "a full disk or a silent server"], ["people", "also tell people about their forms"],
];
// The topics of a channel that selects none.
const PROBLEMS = TOPICS.map(([topic]) => topic).filter((topic) => topic !== "people");

export function NotificationsPage() {
  const { data, error } = useView<{ channels: Channel[] }>("notifications", {}, 10);
  const [edited, edit] = useState<Channel | null>(null);
  if (!data) return <Blank error={error} />;
  return (
    <>
      <h1>Notifications</h1>
      <p class="soft">Get a message when something breaks: one for each problem, with a link to the page that shows it. <a href={to("people")}>People and their addresses</a></p>
      <Trouble error={error} />
      {data.channels.length > 0 && <ul class="cards">{data.channels.map((channel) => <ChannelCard key={channel.name} channel={channel} edit={() => edit(channel)} />)}</ul>}
      <IfPermitted to="administer">
        <Section title={edited ? <>Change <bdi>{edited.name}</bdi></> : data.channels.length ? "Add another recipient" : "Add a recipient"}>
          <ChannelForm key={edited?.name ?? ""} before={edited} done={() => edit(null)} />
        </Section>
      </IfPermitted>
    </>
  );
}

function ChannelCard({ channel, edit }: { channel: Channel; edit: () => void }) {
  const topics = TOPICS.filter(([topic]) => channel.topics.includes(topic)).map(([, title]) => title);
  const [isTried, setTried] = useState(false);
  const sendTrial = () => {
    setTried(false);
    return write("TestNotificationChannel", { name: channel.name });
  };
  return (
    <li class={channel.error ? "card bad" : "card"}>
      <div>
        <h3><bdi>{channel.name}</bdi></h3>
        <p><bdi>{channel.target}</bdi>{channel.format && channel.format !== "json" && ` (${channel.format})`}</p>
        <p class="soft">
          {topics.length ? topics.join(", ") : "about everything"}{channel.quiet && `, quiet ${channel.quiet} ${channel.zone}`}.{" "}
          {channel.lastSent === null ? "No message has been accepted yet." : <>{count(channel.sent, "message")}, the last <Ago at={channel.lastSent} />.</>}
        </p>
        {channel.error && <p class="error"><bdi>{channel.error}</bdi></p>}
        {isTried && <p class="saved" role="status">The trial message was accepted.</p>}
      </div>
      <IfPermitted to="administer">
        <p class="links">
          <Action act={sendTrial} done={() => setTried(true)}>Send a trial message</Action>
          <button type="button" onClick={edit}>Change</button>
          <Action act={() => write("DeleteNotificationChannel", { name: channel.name })} ask={`Delete ${channel.name}?`}>Delete</Action>
        </p>
      </IfPermitted>
    </li>
  );
}

/** They begin unfolded if the draft has a text for them, because it will be sent. Deleting that text does not fold them. */
function OAuthFields({ fields, draft }: { fields: FieldSpec[]; draft: Draft }) {
  const [beginsOpen] = useState(fields.some(({ name }) => draft.texts[name]));
  return <details open={beginsOpen}><summary>Sign in with OAuth instead</summary><Fields fields={fields} draft={draft} /></details>;
}

function ChannelForm({ before, done }: { before: Channel | null; done: () => void }) {
  // The password of the SMTP server and the secret of its client are never stored in the browser.
  const draft = useDraft(`notify ${before?.name ?? ""}`, ["password", "secret"]);
  const [secret, show] = useState("");
  const text = (name: string, otherwise = "") => (draft.texts[name] === undefined ? otherwise : draft.texts[name] ?? "").trim();
  const value = (saved: string | undefined) => (saved ? { type: "STR", text: saved } : null);
  const target = text("target", before && !before.target.includes("*") ? before.target : "");
  const isMail = target !== "" && !target.includes("://");
  const where: FieldSpec[] = [
    ...(before ? [] : [{ name: "name", title: "Name", type: "ID", isRequired: true, help: "Lower-case letters, digits and hyphens, such as on-call." }]),
    { name: "target", title: "E-mail addresses or a URL", type: "ID", isRequired: !before, help: before ? "Leave it empty to keep it." : "ann@example.com, ops@example.com; or the URL of Slack, Teams, Discord, Google Chat, PagerDuty or your own program.", value: value(before && !before.target.includes("*") ? before.target : undefined) },
  ];
  const [scheme, host] = (before?.smtp ?? "").split("://");
  const mail: FieldSpec[] = [
    { name: "host", title: "SMTP server", type: "ID", isRequired: true, help: "mail.example.com, with :465 for TLS from the start.", value: value(host) },
    { name: "user", title: "User", type: "ID", isRequired: false, help: "" },
    { name: "password", title: "Password", type: "SECRET", isRequired: false, help: before?.smtp ? "Leave both empty to keep them." : "" },
    { name: "sender", title: "Sender", type: "ID", isRequired: false, help: "Defaults to the user.", value: value(before?.sender) },
  ];
  const oauth: FieldSpec[] = [
    { name: "tokenUrl", title: "Token URL", type: "ID", isRequired: false, help: before?.tokenUrl ? `Leave everything empty to keep ${before.tokenUrl}.` : "The OAuth 2.0 token endpoint of your application. Enter the mailbox as the user." },
    { name: "client", title: "Client id", type: "ID", isRequired: false, help: "" },
    { name: "secret", title: "Client secret", type: "SECRET", isRequired: false, help: "" },
    { name: "scope", title: "Scope", type: "ID", isRequired: false, help: "Microsoft 365 needs none." },
  ];
  const hours: FieldSpec[] = [{ name: "quiet", title: "Quiet hours", type: "ID", isRequired: false, help: `For example 22:00-07:00 (${zoneName()}). Messages are held until the quiet hours end.`, value: value(before?.quiet) }];
  const topics = draft.texts.topics === undefined ? before?.topics ?? [] : (draft.texts.topics ?? "").split(",").filter(Boolean);
  const chosen = topics.length ? topics : PROBLEMS;
  const choose = (topic: string, isOn: boolean) =>
    draft.enter("topics", TOPICS.map(([name]) => name).filter((name) => (name === topic ? isOn : chosen.includes(name))).join(","));
  const save = async () => {
    const hasNewServer = text("user") || text("password") || text("host", host) !== (host ?? "");
    const login = text("user") && `${encodeURIComponent(text("user"))}:${encodeURIComponent(draft.texts.password ?? "")}@`;
    const server = text("host", host);
    const smtp = isMail && hasNewServer ? `${server.endsWith(":465") || scheme === "smtps" ? "smtps" : "smtp"}://${login}${server}` : "";
    const reply = await write<{ secret?: string }>("PutNotificationChannel", {
      name: before?.name ?? text("name"), target, smtp, sender: isMail ? text("sender", before?.sender) : "",
      topics: chosen.join() === PROBLEMS.join() ? [] : chosen, quietHours: text("quiet", before?.quiet), timeZone: zoneName(),
      dashboard: location.href.split("#")[0],
      ...(isMail && text("tokenUrl") && { oauth: { tokenUrl: text("tokenUrl"), clientId: text("client"), clientSecret: text("secret"), scope: text("scope") } }),
    });
    draft.discard();
    show(reply.secret ?? "");
    if (!reply.secret) done();
  };
  return (
    <form class="start form" onSubmit={(event) => event.preventDefault()}>
      <Fields fields={where} draft={draft} />
      {isMail && <Fields fields={mail} draft={draft} />}
      {isMail && <OAuthFields fields={oauth} draft={draft} />}
      <fieldset class="field">
        <legend>Notify about</legend>
        <div class="choices">{TOPICS.map(([topic, title]) => (
          <label key={topic} class="choice"><input type="checkbox" checked={chosen.includes(topic)} onChange={(event) => choose(topic, event.currentTarget.checked)} /> {title}</label>
        ))}</div>
      </fieldset>
      <Fields fields={hours} draft={draft} />
      <p class="actions">
        <Action isMain act={save}>{before ? "Save" : "Add the recipient"}</Action>
        {before && <button type="button" onClick={() => { draft.discard(); done(); }}>Cancel</button>}
      </p>
      {secret && <p class="saved" role="status">The first message is on its way. The server signs every message with this secret, which is shown only once: <code>{secret}</code></p>}
    </form>
  );
}
