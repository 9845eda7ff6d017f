// The login page, for servers that require it. The input is sent to the dashboard once, and never stored in the browser.

import { useEffect, useState } from "preact/hooks";
import { discardAnswers, sendQueue, useOwnAnswers, useWaitingCount } from "../inbox/answers";
import { claimDrafts, discardDrafts } from "../drafts";
import { Entry } from "../fields";
import { Action } from "../parts";
import { post, useConnection, useLogin } from "../server";
import { count } from "../text";

/** The URL of the folder of this page, which a proxy may have changed. */
const place = () => new URL(".", location.href).href;

export function LoginPage() {
  const { provider: issuer, hasCode, problem } = useLogin();
  const { otherLogin } = useConnection();
  const [token, enter] = useState("");
  const waiting = useWaitingCount();
  const provider = async () => {
    const { address } = await post<{ address: string }>("api/login", { place: place(), page: location.hash });
    location.assign(address);
  };
  const paste = async () => {
    await post("api/login", { place: place(), token });
    location.reload();
  };
  return (
    <form class="who login" onSubmit={(event) => event.preventDefault()}>
      <h1>Log in</h1>
      <p class="soft">{hasCode ? "This dashboard uses the permissions of the person who started it." : "You will have the same permissions here as on the server."}</p>
      {problem && <p class="trouble" role="alert"><bdi>{problem}</bdi></p>}
      {otherLogin && <p class="notes" role="alert"><bdi>{otherLogin}</bdi> <button type="button" onClick={() => location.reload()}>Continue with that login</button></p>}
      {waiting > 0 && <p class="notes">This device has {count(waiting, "unsent answer")}. Log in again as the same person to send {waiting === 1 ? "it" : "them"}.</p>}
      {issuer && <Action isMain act={provider}>{`Log in at ${new URL(issuer).host}`}</Action>}
      <Entry field={{ name: "token", title: hasCode ? "The code in your terminal" : issuer ? "Or with a token" : "Your token", help: hasCode ? "“lh dashboard” printed it." : "Paste an access token, such as the one that a client program uses.", type: "SECRET", isRequired: true }} value={token} enter={(text) => enter(text ?? "")} />
      <Action isMain={!issuer} act={paste}>{hasCode ? "Log in" : "Log in with the token"}</Action>
    </form>
  );
}

/** The name of the user, and a button to log out. */
export function Me({ shown }: { shown?: string | undefined }) {
  const { name } = useLogin();
  useEffect(() => {
    if (name && claimDrafts(name)) location.reload();
  }, [name]);
  const waiting = useOwnAnswers().length;
  if (!name) return null;
  const leave = async () => {
    await sendQueue();
    const { address } = await post<{ address?: string }>("api/logout", { place: place() });
    discardDrafts(name);
    discardAnswers();
    // The provider ends its own session there.
    if (address) location.assign(address);
    else location.reload();
  };
  return <p class="me"><bdi>{shown || name}</bdi> <Action act={leave} {...(waiting > 0 && { ask: `The server has not accepted ${count(waiting, "answer")} yet. Logging out deletes ${waiting === 1 ? "it" : "them"}. Log out?` })}>Log out</Action></p>;
}
