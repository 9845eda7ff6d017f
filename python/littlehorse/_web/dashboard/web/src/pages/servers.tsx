// The page "Servers": which servers work, how many may fail, and which shards move.

import { useMemo, useRef } from "preact/hooks";
import { to } from "../address";
import { Ago, Blank, Moment, Section, Trouble, Until } from "../parts";
import type { Advice } from "../shapes";
import { useListView } from "../steady";
import { count } from "../text";

interface Server {
  id: number; address: string; zone: string; state: Advice; lag: number; stored: number; led: number; load: number | null; data: string; free: string;
}
interface Move { id: string; coming: number[]; going: number[]; since: number | null; progress: number | null; state: string }
interface Shard { id: string; leader: number; servers: number[]; isMoving: boolean }
interface Details { id: number; addresses: string[]; peerAddress: string; joined: number; led: string[]; stored: string[] }
interface SingleServer { address: string; data: string; free: string }
interface Cluster {
  summary: Advice; advice: Advice[]; alone: SingleServer | null; servers: Server[]; moves: Move[]; shards: Shard[]; chosen: Details | null;
}

/** A longer list of shards is folded. */
const SHARDS_OPEN = 20;

export function ServersPage({ fields }: { fields: URLSearchParams }) {
  const { data, error } = useListView<Cluster>("servers", { id: fields.get("id") ?? undefined }, 5);
  if (!data) return <Blank error={error} />;
  if (data.alone) return <Alone server={data.alone} advice={data.advice} />;
  return (
    <>
      <h1>Servers</h1>
      <h2 class={data.summary.tone === "bad" ? "bad" : ""}>{headline(data)}</h2>
      <Trouble error={error} />
      <AdviceList of={data.advice} />
      {data.chosen && <One server={data.chosen} />}
      <Section title="Members" aside={data.moves.length > 0 && <span class="soft">{count(data.moves.length, "shard is moving", "shards are moving")}</span>}>
        <table class="servers" aria-label="Servers">
          <thead><tr><th>Server</th><th>State</th><th class="spare">Zone</th><th class="end spare">Shards</th><th class="end spare">Leads</th><th class="end" title="How busy its threads were in the last few minutes">Load</th><th class="end spare">Data</th><th class="end">Free</th></tr></thead>
          <tbody>
            {data.servers.map((server) => (
              <tr key={server.id} class={server.id === data.chosen?.id ? "chosen" : ""}>
                <td><a class="run" href={to("servers", { id: String(server.id) })} title={server.address} data-row><span class="name">{server.id}</span><bdi class="soft id">{server.address}</bdi></a></td>
                <td><span class={`status ${server.state.tone}`}>{server.state.text}</span>{server.lag > 0 && <span class="soft"> {count(server.lag, "entry", "entries")}</span>}</td>
                <td class="spare"><bdi>{server.zone}</bdi></td>
                <td class="end spare">{server.stored}</td>
                <td class="end spare">{server.led}</td>
                <td class="end">{server.load !== null && `${Math.round(100 * server.load)} %`}</td>
                <td class="end spare">{server.data}</td>
                <td class="end">{server.free}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </Section>
      {data.moves.length > 0 && <Moves of={data.moves} />}
      <Section title="Shards">
        <details open={data.shards.length <= SHARDS_OPEN}>
          <summary>{count(data.shards.length, "shard")}, each with its servers</summary>
          <table aria-label="Shards">
            <thead><tr><th>Shard</th><th>Leader</th><th>Servers</th></tr></thead>
            <tbody>
              {data.shards.map((shard) => (
                <tr key={shard.id}>
                  <td>{shard.id}</td>
                  <td>{shard.leader || <span class="status bad">none</span>}</td>
                  <td>{shard.servers.join(", ")}{shard.isMoving && <span class="soft"> moving</span>}</td>
                </tr>
              ))}
            </tbody>
          </table>
        </details>
      </Section>
    </>
  );
}

/** Says first whether everything works. */
function headline({ summary, advice }: Cluster): string {
  const isWell = advice.every(({ tone }) => tone === "busy");
  return { good: isWell ? "All servers are healthy. " : "", wait: "Work continues. ", busy: "", bad: "" }[summary.tone] + summary.text;
}

export function AdviceList({ of }: { of: Advice[] }) {
  if (!of.length) return null;
  return <ul class="cards">{of.map(({ tone, text }) => <li key={text} class={`card advice ${tone}`}><bdi>{text}</bdi></li>)}</ul>;
}

/** Returns when the copy of a move will end, by its speed since this page first saw it; nothing until it has advanced. */
function useEnds(moves: Move[]): Map<string, number> {
  const first = useRef(new Map<string, { at: number; progress: number }>());
  return useMemo(() => {
    const now = Date.now();
    const [before, ends] = [first.current, new Map<string, number>()];
    first.current = new Map();
    for (const { id, progress } of moves) {
      if (progress === null) continue;
      const seen = before.get(id);
      const start = seen && seen.progress <= progress ? seen : { at: now, progress };
      first.current.set(id, start);
      if (progress > start.progress) ends.set(id, now + ((now - start.at) * (1 - progress)) / (progress - start.progress));
    }
    return ends;
  }, [moves]);
}

function Moves({ of }: { of: Move[] }) {
  const ends = useEnds(of);
  return (
    <Section title="Shards that move" aside={<span class="soft">they stay available</span>}>
      <table aria-label="Shards that move" class="moves">
        <thead><tr><th>Shard</th><th>From</th><th>To</th><th>Progress</th><th class="end spare">Since</th></tr></thead>
        <tbody>
          {of.map((move) => (
            <tr key={move.id}>
              <td>{move.id}</td>
              <td>{move.going.length ? move.going.join(", ") : <span class="soft">new copy</span>}</td>
              <td>{move.coming.join(", ")}</td>
              <td>
                {move.progress !== null && <><progress value={move.progress} aria-label={`Copy of shard ${move.id}`} />{Math.floor(100 * move.progress)} %, </>}
                {move.state}{ends.has(move.id) && <>; expected to end <Until at={ends.get(move.id)!} /></>}
              </td>
              <td class="end spare">{move.since !== null && <Ago at={move.since} />}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </Section>
  );
}

function One({ server }: { server: Details }) {
  return (
    <Section title={`Server ${server.id}`} aside={<a href={to("servers")}>Close</a>}>
      <dl class="values">
        <div><dt>For clients</dt><dd><bdi>{server.addresses.join(", ") || "not yet"}</bdi></dd></div>
        <div><dt>For servers</dt><dd><bdi>{server.peerAddress || "not yet"}</bdi></dd></div>
        <div><dt>Joined</dt><dd><Moment at={server.joined} /></dd></div>
        <div><dt>Leads</dt><dd>{server.led.join(", ") || "no shard"}</dd></div>
        <div><dt>Stores</dt><dd>{server.stored.join(", ") || "no shard"}</dd></div>
      </dl>
    </Section>
  );
}

/** Shown for a single server: how to add others. */
function Alone({ server: { address, data, free }, advice }: { server: SingleServer; advice: Advice[] }) {
  const isLocal = /^(127\.|localhost:|\[::1\])/.test(address);
  return (
    <>
      <h1>Servers</h1>
      <h2>There is one server. If it fails, work stops until it is back.</h2>
      <AdviceList of={advice} />
      <p>It stores {data === "0 MiB" ? "less than 1 MiB" : data}, and its disk has {free} of free space.</p>
      <p>For high availability, start two more on other machines. They copy the data while this one keeps running. After that, any one of the three can fail.</p>
      <pre class="command" tabIndex={0}>lh server start --data-dir DIRECTORY --listen HOST:PORT --join <bdi>{isLocal ? "THIS_SERVER" : address}</bdi></pre>
      <p class="soft">
        HOST:PORT is the address of the new server.{" "}
        {isLocal
          ? `THIS_SERVER is an address of this one. Other machines cannot reach ${address}: set another address with --listen first.`
          : `If ${address} is not reachable from there, use another address of this server.`}
      </p>
    </>
  );
}
