// The frame around the pages of operators: navigation, search, and the time of the data.

import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { isEntering } from "./drafts";
import { go, to, useAddress } from "./address";
import { Find } from "./find";
import { Gaps } from "./gaps";
import { Brand, Icon, type IconName } from "./icons";
import { InboxPage } from "./inbox/page";
import { useProfile } from "./inbox/user";
import { AccessPage } from "./pages/access";
import { ComparePage } from "./pages/compare";
import { Definitions } from "./pages/definitions";
import { EventsPage } from "./pages/events";
import { FoundPage } from "./pages/found";
import { LoginPage, Me } from "./pages/login";
import { MetricsPage } from "./pages/metrics";
import { NotificationsPage } from "./pages/notifications";
import { NowPage } from "./pages/now";
import { RepairPage } from "./pages/repair";
import { RunPage } from "./pages/run";
import { RunsPage } from "./pages/runs";
import { ServersPage } from "./pages/servers";
import { SignaturesPage } from "./pages/signature-export";
import { TasksPage } from "./pages/tasks";
import { WorkflowPage, WorkflowsPage } from "./pages/workflow";
import { CasesPage } from "./people/cases";
import { PeoplePage } from "./people/people";
import { PersonalPage } from "./people/personal";
import { SavedViews, SaveView } from "./saved";
import { OFFLINE, useConnection, useView } from "./server";
import { Preferences, Tenant } from "./preferences";
import { useHeldRows } from "./steady";
import { clock, count, zone } from "./text";

const PAGES: Record<string, (props: { fields: URLSearchParams }) => preact.JSX.Element> = {
  now: NowPage,
  notifications: NotificationsPage,
  runs: RunsPage,
  run: RunPage,
  repair: RepairPage,
  compare: ComparePage,
  tasks: TasksPage,
  servers: ServersPage,
  events: EventsPage,
  metrics: MetricsPage,
  // The former address, which links and saved views may have.
  numbers: MetricsPage,
  workflows: WorkflowsPage,
  workflow: WorkflowPage,
  definitions: Definitions,
  access: AccessPage,
  inbox: InboxPage,
  personal: PersonalPage,
  people: PeoplePage,
  cases: CasesPage,
  signatures: SignaturesPage,
  found: FoundPage,
  login: LoginPage,
};
interface Entry { page: IconName; title: string; key: string; also?: string[] }
// Operation, definitions, and the inbox for people without knowledge of either. `also` lists the subpages of an entry.
const GROUPS: Entry[][] = [
  [
    { page: "now", title: "Now", key: "n", also: ["notifications", "people"] },
    { page: "runs", title: "Runs", key: "r", also: ["run", "repair", "compare"] },
    { page: "tasks", title: "Tasks and workers", key: "t" },
    { page: "servers", title: "Servers", key: "s" },
    { page: "events", title: "Events", key: "e" },
    { page: "metrics", title: "Metrics", key: "m", also: ["numbers"] },
  ],
  [
    { page: "workflows", title: "Workflows", key: "w", also: ["workflow"] },
    { page: "definitions", title: "Definitions", key: "d" },
    { page: "access", title: "Access", key: "a" },
  ],
  [{ page: "inbox", title: "Inbox", key: "i", also: ["personal"] }, { page: "cases", title: "My cases", key: "c" }, { page: "signatures", title: "Signatures", key: "u" }],
];
const ENTRIES = GROUPS.flat();
const PAGE_SUGGESTIONS = ENTRIES.map(({ page, title }) => ({ kind: "page", title, page, fields: {} }));
const KEYS = [
  ["/", "Search for an id, name, key or value"],
  ["j", "Next row"],
  ["k", "Previous row"],
  ["Enter", "Open the row"],
  ["x", "Select the run; with Shift, select a range"],
  [".", "Go to the actions for the selected runs"],
  ...ENTRIES.map(({ title, key }) => [`g ${key}`, `Go to ${title}`]),
  ["?", "Show these shortcuts"],
];

/** Says since when there has been no data, or that a list has newer rows. It covers no row and moves nothing. */
function Notice({ isInbox }: { isInbox: boolean }) {
  const { asOf, trouble } = useConnection();
  const rows = useHeldRows();
  zone.use();
  return (
    <div class="notice" role="status">
      {trouble && asOf > 0 && !isInbox ? <p class="trouble">{trouble === OFFLINE && `${OFFLINE} `}No response from the server since {clock(asOf)}.</p>
        : rows > 0 && <p>{count(rows, "newer row")}. Move the pointer off the list to see {rows === 1 ? "it" : "them"}.</p>}
    </div>
  );
}

function Freshness() {
  const { asOf, trouble } = useConnection();
  zone.use();
  return (
    <p role="status" class={trouble ? "bad" : "soft"}>
      {asOf > 0 ? `${trouble ? "Not updated since" : "As of"} ${clock(asOf)}` : trouble && "No connection"}
    </p>
  );
}

function Release() {
  const { data } = useView<{ release: string }>("release", {}, 3600);
  return <p>{data ? `Release ${data.release}` : "\u00a0"}</p>;
}

function isOf(page: string, entry: Entry): boolean {
  return entry.page === page || Boolean(entry.also?.includes(page));
}

/** The navigation. On a narrow screen it is a menu that a button opens. */
function Side({ page, skip }: { page: string; skip: () => void }) {
  const [isOpen, open] = useState(false);
  useEffect(() => open(false), [page]);
  const closed = useProfile().data?.closedPages ?? [];
  const groups = GROUPS.map((entries) => entries.filter((entry) => !closed.includes(entry.page))).filter((entries) => entries.length);
  return (
    <div class={isOpen ? "side open" : "side"} onKeyDown={(event) => { if (event.key === "Escape") open(false); }}>
      <button type="button" class="menu" aria-label="Menu" aria-expanded={isOpen} aria-controls="menu" onClick={() => open(!isOpen)}><Icon name="menu" /></button>
      <div id="menu">
        <nav aria-label="Pages">
          <button type="button" class="skip" onClick={skip}>Skip to content</button>
          <Brand />
          <Tenant />
          {groups.map((entries) => (
            <ul key={entries[0]!.page}>
              {entries.map((entry) => (
                <li key={entry.page}><a href={to(entry.page)} aria-current={isOf(page, entry) ? "page" : undefined}><Icon name={entry.page} />{entry.title}</a></li>
              ))}
            </ul>
          ))}
          <SavedViews />
        </nav>
        <footer><Me /><Freshness /><Preferences /><Release /></footer>
      </div>
    </div>
  );
}

function useKeys(showKeys: () => void): void {
  useEffect(() => {
    let before = "";
    const press = (event: KeyboardEvent) => {
      const at = event.target as HTMLElement;
      if (event.ctrlKey || event.metaKey || event.altKey || isEntering() || at.closest("input:not(.tick), textarea, select, dialog")) return;
      const rows = [...document.querySelectorAll<HTMLElement>("[data-row]")];
      const step = { j: 1, k: -1 }[event.key];
      const entry = before === "g" && ENTRIES.find(({ key }) => key === event.key);
      if (entry) go(entry.page);
      else if (event.key === "/") document.getElementById("find")?.focus();
      else if (event.key === "?") showKeys();
      else if (event.key === ".") document.querySelector<HTMLElement>(".selected button")?.focus();
      else if (event.key.toLowerCase() === "x")
        at.closest("tr")?.querySelector(".tick")?.dispatchEvent(new MouseEvent("click", { bubbles: true, shiftKey: event.shiftKey }));
      else if (step && rows.length) {
        const now = rows.findIndex((row) => row === at || row.closest("tr")?.contains(at));
        rows[now < 0 ? 0 : Math.max(0, Math.min(rows.length - 1, now + step))]!.focus();
      } else {
        before = event.key;
        return;
      }
      before = "";
      event.preventDefault();
    };
    addEventListener("keydown", press);
    return () => removeEventListener("keydown", press);
  }, []);
}

export function OperatorFrame() {
  const { page, fields, tenant } = useAddress();
  const keys = useRef<HTMLDialogElement>(null);
  const content = useRef<HTMLElement>(null);
  useKeys(() => keys.current?.showModal());
  // People who may read no run, such as requesters, begin at their workflows.
  const lacksStartPage = useProfile().data?.closedPages.includes("now") && page === "now";
  useEffect(() => {
    if (lacksStartPage) location.replace(to("workflows"));
  }, [lacksStartPage]);
  const Page = PAGES[page];
  const title = ENTRIES.find((entry) => isOf(page, entry))?.title ?? { found: "Search", login: "Log in" }[page] ?? "Not found";
  const subject = fields.get("id") ?? fields.get("name") ?? fields.get("text");
  useEffect(() => {
    document.title = [subject, title, "LittleHorse Engine"].filter(Boolean).join(" · ");
  }, [title, subject]);
  // Moves the focus to the top of a new page, also for screen readers.
  const place = `${tenant} ${page} ${subject}`;
  const seen = useRef(place);
  useLayoutEffect(() => {
    if (seen.current !== place) {
      keys.current?.close();
      content.current?.focus();
    }
    seen.current = place;
  }, [place]);
  return (
    <>
      <Side page={page} skip={() => content.current?.focus()} />
      <div class="top"><Find pages={PAGE_SUGGESTIONS} /><span><SaveView /><button type="button" class="quiet" onClick={() => keys.current?.showModal()}><Icon name="keyboard" />Shortcuts</button></span></div>
      <main ref={content} tabIndex={-1}>
        <Gaps />
        {Page ? <Page fields={fields} /> : <><h1>Page not found</h1><p><a href={to("now")}>Open the start page</a></p></>}
      </main>
      <Notice isInbox={page === "inbox"} />
      <dialog ref={keys} aria-label="Shortcuts">
        <h2>Shortcuts</h2>
        <dl class="values shortcuts">{KEYS.map(([key, what]) => <div key={key}><dt>{key!.split(" ").map((part) => <kbd key={part}>{part}</kbd>)}</dt><dd>{what}</dd></div>)}</dl>
        <button type="button" onClick={() => keys.current?.close()}>Close</button>
      </dialog>
    </>
  );
}

