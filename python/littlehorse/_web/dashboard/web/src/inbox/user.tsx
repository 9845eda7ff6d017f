// Decides whose inbox is shown: that of the login, or of a name that the visitor enters.

import { useDraft } from "../drafts";
import { Fields } from "../fields";
import { useView, type View } from "../server";
import { stored } from "../stored";
import type { Profile } from "./shapes";

// They grant no rights: without logins, every visitor can enter any name.
const who = stored("who", "");
const team = stored("groups", "");
// The login that has entered them. The next login in this browser must not act under that name.
const chooser = stored("who-chosen-by", "");

export function useProfile(): View<Profile> {
  return useView<Profile>("me", {}, 60);
}

/** Returns whether the visitor may open the inbox of any user. */
export function canChooseUser(profile: Profile): boolean {
  return !profile.user || profile.mayReadAll;
}

/** Returns the user, and the groups to which the visitor has limited the inbox. */
export function useUser(profile: Profile): { user: string; groups: string[] } {
  const [name, groups, chosenBy] = [who.use(), team.use(), chooser.use()];
  if (!canChooseUser(profile) || chosenBy !== profile.user) return { user: profile.user, groups: [] };
  return { user: name || profile.user, groups: groups.split(",").map((group) => group.trim()).filter(Boolean) };
}

export function UserForm({ user, profile, done }: { user: string; profile: Profile; done: () => void }) {
  const draft = useDraft("user");
  const saved = (text: string) => ({ type: "str", text });
  const save = (event: Event) => {
    event.preventDefault();
    const { who: name = user, groups = team.get() } = draft.texts;
    if (!name?.trim()) return;
    chooser.set(profile.user);
    who.set(name.trim());
    team.set(groups ?? "");
    draft.discard();
    done();
  };
  return (
    <form class="who" onSubmit={save}>
      <h1>Who are you?</h1>
      <Fields draft={draft} fields={[
        { name: "who", title: "Your name, as used in assignments", help: "", type: "ID", isRequired: true, value: saved(user) },
        { name: "groups", title: "Your groups", help: "Separated by commas. Leave it empty to see the tasks of all groups.", type: "ID", isRequired: false, value: saved(team.get()) },
      ]} />
      <button type="submit" class="main">Show my tasks</button>
    </form>
  );
}
