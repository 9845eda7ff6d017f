// The page "People": the addresses and absences of everybody, for administrators.

import { useState } from "preact/hooks";
import { go, to } from "../address";
import { Blank, Trouble } from "../parts";
import { useView } from "../server";
import { MESSAGES, Period, type Person } from "./personal";

export function PeoplePage({ fields }: { fields: URLSearchParams }) {
  const { data, error } = useView<{ people: Person[]; next: string }>("people", { after: fields.get("after") ?? "" }, 30);
  const [name, enter] = useState("");
  if (!data) return <Blank error={error} />;
  const open = (event: Event) => {
    event.preventDefault();
    if (name.trim()) go("personal", { name: name.trim() });
  };
  return (
    <div class="personal">
      <h1>People</h1>
      <Trouble error={error} />
      <form onSubmit={open}>
        <label>The name of a person, or group:NAME<input type="text" autocapitalize="none" value={name} onInput={(event) => enter(event.currentTarget.value)} /></label>
        <p class="actions"><button type="submit">Give an address or a deputy</button></p>
      </form>
      {!data.people.length && <p class="empty">People appear here once they have logged in.</p>}
      <ul class="cards">{data.people.map((person) => (
        <li key={person.name} class={person.error ? "card bad" : "card"}>
          <div>
            <h2><a href={to("personal", { name: person.name })}><bdi>{person.name}</bdi></a></h2>
            <p><bdi>{person.address || person.signInAddress || "No address"}</bdi>. Messages: {MESSAGES[person.messages]?.toLowerCase()}.</p>
            {person.absence && <p class="soft">Absent <Period of={person.absence} />. Deputy: <bdi>{person.absence.deputy || "none"}</bdi>.</p>}
            {person.error && <p class="error"><bdi>{person.error}</bdi></p>}
          </div>
        </li>
      ))}</ul>
      {data.next && <p><a class="button" href={to("people", { after: data.next })}>Next page</a></p>}
    </div>
  );
}
