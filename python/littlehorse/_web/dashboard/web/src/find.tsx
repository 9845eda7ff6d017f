// The search box of all pages, with suggestions while the user types.

import { useEffect, useState } from "preact/hooks";
import { type Fields, go } from "./address";
import { useEntering } from "./drafts";
import { Icon } from "./icons";
import { isPartial, search } from "./pages/found";
import { find } from "./server";

interface Suggestion { kind: string; title: string; page: string; fields: Fields }

// A request follows when the user has not typed for this time.
const PAUSE_MS = 120;
const KINDS: Record<string, string> = { runs: "list of runs", form: "form", event: "event", "thrown-event": "workflow event" };

/** Returns suggestions for a text: pages at once, then what the server finds. */
function useSuggestions(text: string, pages: Suggestion[]): Suggestion[] {
  const [found, set] = useState<{ text: string; hits: Suggestion[] }>({ text: "", hits: [] });
  const wanted = text.trim();
  useEffect(() => {
    if (wanted.length < 2 || wanted.includes("#/")) return undefined;
    let isOutdated = false;
    const timer = setTimeout(async () => {
      // Enter searches in any case, and reports errors.
      const { hits } = await find<{ hits: Suggestion[] }>("suggestions", { text: wanted }).catch(() => ({ hits: [] }));
      if (!isOutdated) set({ text: wanted, hits });
    }, PAUSE_MS);
    return () => {
      isOutdated = true;
      clearTimeout(timer);
    };
  }, [wanted]);
  if (wanted.length < 2) return [];
  const named = pages.filter(({ title }) => title.toLowerCase().startsWith(wanted.toLowerCase()));
  // The previous suggestions stay until there are new ones, so that the list does not flicker.
  const hits = wanted.startsWith(found.text) || found.text.startsWith(wanted) ? found.hits : [];
  // Enter opens an exact match at once, so this is the way to the other results.
  const all = { kind: "", title: "Show all results", page: "found", fields: { text: wanted, all: "1" } };
  return [...named, ...hits, ...(hits.length ? [all] : [])];
}

export function Find({ pages }: { pages: Suggestion[] }) {
  const [text, set] = useState("");
  const [problem, setProblem] = useState("");
  const [chosen, choose] = useState(-1);
  const [isOpen, open] = useState(false);
  const suggestions = useSuggestions(text, pages);
  const isShown = isOpen && suggestions.length > 0;
  useEntering("find", text !== "");
  const finish = () => {
    setProblem("");
    set("");
    choose(-1);
    open(false);
  };
  const follow = ({ page, fields }: Suggestion) => {
    go(page, fields);
    finish();
  };
  const look = async (event: Event) => {
    event.preventDefault();
    const wanted = text.trim();
    const suggestion = isShown ? suggestions[chosen] : undefined;
    if (suggestion) return follow(suggestion);
    if (!wanted) return;
    open(false);
    // A pasted URL of this dashboard.
    if (wanted.includes("#/")) location.hash = wanted.slice(wanted.indexOf("#"));
    else {
      try {
        const found = await search(wanted);
        const [first, ...others] = found.hits;
        if (!first && !isPartial(found)) return setProblem("Nothing has this id, name or value.");
        if (first && !others.length && !isPartial(found)) go(first.page, first.fields);
        else go("found", { text: wanted });
      } catch (error) {
        return setProblem((error as Error).message);
      }
    }
    finish();
  };
  const press = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (event.key === "Escape" && isShown) open(false);
    else if (step && suggestions.length) {
      open(true);
      // The position before the first suggestion is the text itself.
      choose(((chosen + 1 + step + suggestions.length + 1) % (suggestions.length + 1)) - 1);
    } else return;
    event.preventDefault();
  };
  return (
    <form class="find" role="search" onSubmit={look} onFocusOut={(event) => { if (!event.currentTarget.contains(event.relatedTarget as Node | null)) open(false); }}>
      <Icon name="search" />
      <input id="find" type="text" enterKeyHint="search" role="combobox" aria-expanded={isShown} aria-controls="suggestions" aria-autocomplete="list"
        aria-activedescendant={isShown && chosen >= 0 ? `suggestion-${chosen}` : undefined}
        value={text} autocomplete="off" spellcheck={false} onKeyDown={press}
        onInput={(event) => { set(event.currentTarget.value); setProblem(""); choose(-1); open(true); }}
        aria-label="Find a run, a workflow, a task or a value" placeholder="Search by id, name or item=tea" />
      <kbd aria-hidden="true">/</kbd>
      <ul id="suggestions" role="listbox" aria-label="Suggestions" hidden={!isShown}>
        {isShown && suggestions.map((suggestion, index) => (
          <li key={`${suggestion.page} ${JSON.stringify(suggestion.fields)}`} id={`suggestion-${index}`} role="option" aria-selected={index === chosen}
            onMouseDown={(event) => event.preventDefault()} onClick={() => follow(suggestion)}>
            <bdi class="short">{suggestion.title}</bdi><span class="soft">{KINDS[suggestion.kind] ?? suggestion.kind}</span>
          </li>
        ))}
      </ul>
      {problem && <p class="trouble" role="alert">{problem}</p>}
    </form>
  );
}
