// The page "Definitions": lists of all registered definitions.

import { change, to } from "../address";
import { Section, Trouble, Waiting } from "../parts";
import { useView } from "../server";

interface Definition { kind: string; name: string; versions: string[] }

const KINDS: [kind: string, title: string][] = [
  ["workflow", "Workflows"], ["task", "Tasks"], ["form", "Forms"],
  ["event", "External events"], ["thrown-event", "Workflow events"], ["struct", "Structs"],
];

export function Definitions({ fields }: { fields: URLSearchParams }) {
  const prefix = fields.get("prefix") ?? "";
  const { data, error } = useView<{ definitions: Definition[] }>("definitions", { prefix }, 30);
  const kind = fields.get("kind");
  return (
    <>
      <h1>Definitions</h1>
      <div class="filters">
        <label>Name begins with <input value={prefix} onInput={(event) => change({ prefix: event.currentTarget.value })} autocomplete="off" spellcheck={false} /></label>
      </div>
      {data ? <Trouble error={error} /> : <Waiting error={error} />}
      {kind && <One kind={kind} name={fields.get("name") ?? ""} version={fields.get("version") ?? ""} />}
      {data && !data.definitions.length && <p class="empty">Nothing is registered{prefix && " with this prefix"}.</p>}
      <div class="columns">
        {KINDS.map(([kind, title]) => {
          const found = data?.definitions.filter((one) => one.kind === kind) ?? [];
          return found.length > 0 && (
            <Section key={kind} title={title}>
              <ul class="plain-list">
                {found.map((one) => (
                  <li key={one.name}>
                    <a href={to("definitions", { prefix, kind, name: one.name, version: one.versions[0] })} data-row><bdi>{one.name}</bdi></a>
                    {one.versions[0] && <span class="soft one-line"> version {one.versions[0]}</span>}
                  </li>
                ))}
              </ul>
            </Section>
          );
        })}
      </div>
    </>
  );
}

function One({ kind, name, version }: { kind: string; name: string; version: string }) {
  const { data, error } = useView<{ text: string }>("definition", { kind, name, version }, 60);
  return (
    <Section title={name} aside={<a href={to("definitions")}>Close</a>}>
      {data ? <pre tabIndex={0} class="whole"><bdi>{data.text}</bdi></pre> : <Waiting error={error} />}
    </Section>
  );
}
