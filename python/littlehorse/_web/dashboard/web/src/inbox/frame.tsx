// The frame for people whose only rights are for user tasks: the inbox, and nothing of the other pages.

import { useLayoutEffect } from "preact/hooks";
import { to, useAddress } from "../address";
import { Me } from "../pages/login";
import { PersonalPage } from "../people/personal";
import { Preferences, Tenant } from "../preferences";
import { InboxPage } from "./page";

export function ClerkFrame({ name }: { name: string | undefined }) {
  const { page, fields } = useAddress();
  useLayoutEffect(() => {
    document.title = "Inbox";
    if (page !== "inbox" && page !== "personal") location.replace(to("inbox"));
  }, [page]);
  return (
    <div class="clerk">
      <header><a class="brand" href={to("inbox")}>Inbox</a><Me shown={name} /></header>
      <main>{page === "inbox" && <InboxPage fields={fields} />}{page === "personal" && <PersonalPage fields={fields} />}</main>
      <footer><Tenant label="Organisation" /><Preferences /></footer>
    </div>
  );
}
