// Starts the page, and chooses its frame: the login, the inbox alone, or the pages of operators.

import { render } from "preact";
import { useEffect, useLayoutEffect } from "preact/hooks";
import { read, to, useAddress } from "./address";
import { discardOldDrafts } from "./drafts";
import { OperatorFrame } from "./frame";
import { Brand } from "./icons";
import { startSending } from "./inbox/answers";
import { ClerkFrame } from "./inbox/frame";
import { useProfile } from "./inbox/user";
import { closePages, guardLinks } from "./links";
import { LoginPage } from "./pages/login";
import { Waiting } from "./parts";
import { ClosedActions } from "./permitted";
import { theme } from "./preferences";
import { connect, useConnection } from "./server";
import { stored } from "./stored";
import "./style.css";
import "./inbox/inbox.css";
import "./pages/signatures.css";
import "./people/people.css";
import { showEverything } from "./text";

// The frame of the previous visit, so that a page need not wait for the profile. It grants nothing.
const lastFrame = stored("frame", "");

function App() {
  const { page } = useAddress();
  const { needsLogin } = useConnection();
  const { data: profile, error } = useProfile();
  closePages(profile?.closedPages ?? []);
  const chosenTheme = theme.use();
  useLayoutEffect(() => {
    document.documentElement.dataset.theme = chosenTheme;
  }, [chosenTheme]);
  const frame = needsLogin ? "" : profile ? (profile.isClerk ? "clerk" : "operator") : lastFrame.get();
  useEffect(() => {
    lastFrame.set(frame);
    if (needsLogin) document.title = "Log in · LittleHorse Engine";
  }, [frame, needsLogin]);
  if (needsLogin) return <main class="alone"><Brand /><LoginPage /></main>;
  if (frame === "clerk" || (!frame && error && page === "inbox")) return <ClerkFrame name={profile?.name} />;
  // During an outage, operators need the page of the servers.
  if (!frame && !error) return <main class="alone"><Waiting /></main>;
  return <ClosedActions.Provider value={profile?.closedActions ?? []}><OperatorFrame /></ClosedActions.Provider>;
}

showEverything();
guardLinks();
discardOldDrafts();
connect();
startSending();
if (!location.hash) history.replaceState(null, "", to(read().page));
render(<App />, document.getElementById("app")!);
