// Pages that users have given a name: for themselves, in this browser, or for their team, on the server.

import { useEffect, useRef, useState } from "preact/hooks";
import { read } from "./address";
import { useEntering } from "./drafts";
import { Icon } from "./icons";
import { Action } from "./parts";
import { IfPermitted } from "./permitted";
import { useView, write } from "./server";
import { stored } from "./stored";

interface SavedView { name: string; page: string }

const own = stored("views", "[]");

/** Returns the views of this browser. Damaged ones are ignored. */
function ownViews(text: string): SavedView[] {
  try {
    const views = JSON.parse(text) as SavedView[];
    return views.filter(({ name, page }) => typeof name === "string" && typeof page === "string");
  } catch {
    return [];
  }
}

function setOwn(views: SavedView[]): void {
  own.set(JSON.stringify(views.sort((one, other) => one.name.localeCompare(other.name))));
}

/** Returns the address of the present page, without the tenant and the position in a list. */
function presentPage(): string {
  const { page, fields } = read();
  fields.delete("before");
  return fields.size ? `${page}?${fields}` : page;
}

/** Returns a link to a saved page, in the present tenant. */
function linkTo(page: string): string {
  const { tenant } = read();
  return `#/${page}${tenant ? `${page.includes("?") ? "&" : "?"}tenant=${encodeURIComponent(tenant)}` : ""}`;
}

function useSavedViews(): { mine: SavedView[]; team: SavedView[] } {
  const { data } = useView<{ views: SavedView[] }>("saved-views", {}, 60);
  return { mine: ownViews(own.use()), team: data?.views ?? [] };
}

/** Links to all saved views, for the navigation. */
export function SavedViews() {
  const { mine, team } = useSavedViews();
  const views = [...mine, ...team];
  if (!views.length) return null;
  const here = presentPage();
  return (
    <ul class="saved-views" aria-label="Saved views">
      {views.map(({ name, page }, index) => <li key={index}><a href={linkTo(page)} aria-current={page === here ? "page" : undefined}><bdi class="short">{name}</bdi></a></li>)}
    </ul>
  );
}

/** The button that saves the present page, and the list of all saved views. */
export function SaveView() {
  const { mine, team } = useSavedViews();
  const [name, set] = useState("");
  const [isForTeam, share] = useState(false);
  const [page, open] = useState("");
  const dialog = useRef<HTMLDialogElement>(null);
  useEntering("saved-view", name !== "");
  useEffect(() => {
    if (page) dialog.current?.showModal();
  }, [page]);
  const close = () => dialog.current?.close();
  const save = async () => {
    const saved = { name: name.trim(), page };
    if (!saved.name) throw new Error("The view needs a name.");
    if (isForTeam) await write("PutSavedView", saved);
    else setOwn([...mine.filter((one) => one.name !== saved.name), saved]);
    set("");
    close();
  };
  return (
    <>
      <button type="button" class="quiet" onClick={() => open(presentPage())}><Icon name="bookmark" />Save view</button>
      <dialog ref={dialog} aria-label="Save this view" onClose={() => open("")}>
        {page && (
          <form class="start" onSubmit={(event) => event.preventDefault()}>
            <h2>Save this view</h2>
            <div class="field"><label for="view-name">Name</label><input id="view-name" value={name} maxLength={100} autocomplete="off" onInput={(event) => set(event.currentTarget.value)} /></div>
            <fieldset class="field">
              <legend>For</legend>
              <label class="choice"><input type="radio" name="view-for" checked={!isForTeam} onChange={() => share(false)} /> me, in this browser</label>
              <IfPermitted to="operate"><label class="choice"><input type="radio" name="view-for" checked={isForTeam} onChange={() => share(true)} /> the team</label></IfPermitted>
            </fieldset>
            <p class="actions"><Action isMain act={save}>Save</Action><button type="button" onClick={close}>Cancel</button></p>
            {mine.length + team.length > 0 && (
              <ul class="saved-list" aria-label="All saved views">
                {mine.map((view) => <li key={`own ${view.name}`}><bdi class="short">{view.name}</bdi><Action act={async () => setOwn(mine.filter((one) => one.name !== view.name))}>Delete</Action></li>)}
                {team.map((view) => <li key={`team ${view.name}`}><bdi class="short">{view.name}</bdi><IfPermitted to="operate"><Action act={() => write("DeleteSavedView", { name: view.name })} ask="Delete it for the whole team?">Delete</Action></IfPermitted></li>)}
              </ul>
            )}
          </form>
        )}
      </dialog>
    </>
  );
}
