// The page "Compare": two runs, or two versions of a workflow, side by side.

import { useEffect, useState } from "preact/hooks";
import { change, to } from "../address";
import { Ago, Blank, Moment, RunName, Section, Short, Status, Took, Trouble } from "../parts";
import { useView } from "../server";
import type { Failures, Named, Value } from "../shapes";
import { clock, count, duration } from "../text";

interface ComparedRun { id: string; workflow: string; version: string; status: string; about: Named[]; started: number; ended: number | null }
/** `run` is a child run if the compared runs themselves took the same steps. */
interface Side { run: string; does: string; step: string; thread: number; position: number | null; when: string }
interface StepTotals { times: number; ms: number; failed: number; retries: number }
interface ComparedStep { thread: string; title: string; one: StepTotals | null; other: StepTotals | null }
interface Comparison {
  one: ComparedRun; other: ComparedRun | null; isComplete: boolean; gaps?: string[];
  parting?: { after: string; one: Side; other: Side } | null;
  result?: { step: string; one: Value; other: Value } | null;
  variables?: { name: string; one: Value | null; other: Value | null }[]; steps?: ComparedStep[];
}
interface Version { version: string; created: number; runs: number; failed: number }
interface Versions { one: Version; other: Version; changes: { sign: "+" | "-"; text: string }[]; causes: Failures[]; leftOut: number; steps: ComparedStep[] }

// A step is slower or faster if its duration differs by this factor, and by this time.
const FACTOR = 1.5;
const DIFFERENCE_MS = 20;

export function ComparePage({ fields }: { fields: URLSearchParams }) {
  return fields.get("workflow") ? <CompareVersions fields={fields} /> : <CompareRuns fields={fields} />;
}

function CompareRuns({ fields }: { fields: URLSearchParams }) {
  const [part, next] = useState(0);
  const { data, error } = useView<Comparison>("compare", {
    one: fields.get("one") ?? "", other: fields.get("other") ?? undefined, part: part ? String(part) : undefined,
  }, 30);
  useEffect(() => {
    if (data && !data.isComplete) next(part + 1);
  }, [data]);
  if (!data) return <Blank error={error} />;
  const { one, other } = data;
  if (!other) return <><h1>There is nothing to compare with.</h1><p>No other run of <bdi>{one.workflow}</bdi> has completed yet.</p></>;
  return (
    <>
      <h1>{data.isComplete ? headline(data) : "Reading the steps of both runs…"}</h1>
      <Trouble error={error} />
      <table aria-label="Runs">
        <thead><tr><th>Run</th><th>Status</th><th class="spare">Version</th><th class="end spare">Started</th><th class="end">Duration</th></tr></thead>
        <tbody>{[one, other].map((run) => (
          <tr key={run.id}>
            <td><RunName id={run.id} about={run.about} /></td><td><Status of={run.status} /></td><td class="spare"><bdi>{run.workflow}</bdi>&nbsp;{run.version}</td>
            <td class="end spare"><Moment at={run.started} /></td><td class="end"><Took from={run.started} to={run.ended} /></td>
          </tr>
        ))}</tbody>
      </table>
      {data.parting && (
        <Section title={data.parting.after ? <>The runs diverge after <bdi>{data.parting.after}</bdi></> : "They differ from the start"}>
          <ul class="cards beside"><PartingSide side={data.parting.one} /><PartingSide side={data.parting.other} /></ul>
        </Section>
      )}
      {data.result && (
        <Section title={<>First different result: <bdi>{data.result.step}</bdi></>} aside={<span class="soft">ignoring ids and numbers</span>}>
          <div class="beside"><Lines run={one.id} text={data.result.one.text} other={data.result.other.text} /><Lines run={other.id} text={data.result.other.text} other={data.result.one.text} /></div>
        </Section>
      )}
      {data.steps && <Steps steps={data.steps} heads={[one.id, other.id]} isMedian={false} />}
      {data.variables && data.variables.length > 0 && (
        <Section title="Different values" aside={<span class="soft">of the main thread</span>}>
          <table aria-label="Different values" class="fixed">
            <thead><tr><th>Variable</th><th><bdi>{one.id}</bdi></th><th><bdi>{other.id}</bdi></th></tr></thead>
            <tbody>{data.variables.map((variable) => (
              <tr key={variable.name}><td><bdi>{variable.name}</bdi></td>{[variable.one, variable.other].map((value, index) => <td key={index}>{value ? <Short of={value} /> : <span class="soft">none</span>}</td>)}</tr>
            ))}</tbody>
          </table>
        </Section>
      )}
    </>
  );
}

/** The result of a run, in which the lines are marked that the other text lacks. */
function Lines({ run, text, other }: { run: string; text: string; other: string }) {
  const common = new Set(other.split("\n"));
  return (
    <div>
      <p class="soft"><bdi>{run}</bdi></p>
      <pre tabIndex={0}>{text.split("\n").map((line, index) => <div key={index}>{common.has(line) ? <bdi>{line}</bdi> : <mark><bdi>{line}</bdi></mark>}</div>)}</pre>
    </div>
  );
}

function headline({ one, other, parting, result, steps, gaps }: Comparison): string {
  if (!parting) {
    if (gaps) return "The same steps, as far as they were compared.";
    const slow = steps?.find(pace);
    if (slow) return `Same steps, but ${slow.title} took ${duration(Math.abs(slow.one!.ms - slow.other!.ms))} longer in ${pace(slow) === "slower" ? one.id : other!.id}.`;
    return result ? `Same steps, but ${result.step} returned different results.` : "Both runs took the same steps.";
  }
  const step = parting.other.step === parting.one.step ? "it" : parting.other.step;
  return `${parting.one.run} ${parting.one.does}${parting.one.step && ` ${parting.one.step}`}, but the other ${parting.other.does}${step && ` ${step}`}.`;
}

function PartingSide({ side }: { side: Side }) {
  return (
    <li class="card">
      <div>
        <h3><bdi>{side.run}</bdi></h3>
        <p>{side.does} {side.position !== null && <a href={to("run", { id: side.run, step: `${side.thread}-${side.position}` })}><bdi>{side.step}</bdi></a>}{side.position !== null && side.thread > 0 && <span class="soft"> in thread {side.thread}</span>}</p>
        {side.when && <p class="soft">because <bdi>{side.when}</bdi></p>}
      </div>
    </li>
  );
}

function CompareVersions({ fields }: { fields: URLSearchParams }) {
  const workflow = fields.get("workflow") ?? "";
  const { data: all, error: problem } = useView<{ versions: string[] }>("workflow", { name: workflow }, 60);
  const one = fields.get("one") ?? all?.versions[0];
  const other = fields.get("other") ?? all?.versions[(all.versions.indexOf(one ?? "") + 1) % all.versions.length];
  const { data, error } = useView<Versions>(one && other ? "compare-versions" : "", { workflow, one, other }, 10);
  if (!data || !all) return <Blank error={error ?? problem} />;
  const select = (name: "one" | "other", value: string | undefined) => (
    <select aria-label={name === "one" ? "Version" : "Compared with version"} value={value} onChange={(event) => change({ [name]: event.currentTarget.value }, true)}>
      {all.versions.map((version) => <option key={version} value={version}>{version}</option>)}
    </select>
  );
  const slower = data.steps.filter((step) => pace(step) === "slower");
  const percent = (side: StepTotals | null, { runs }: Version) => (runs ? (100 * (side?.failed ?? 0)) / runs : 0);
  const failing = data.steps.map((step) => ({ title: step.title, now: percent(step.one, data.one), before: percent(step.other, data.other) }))
    .filter(({ now, before }) => data.other.runs > 0 && now > FACTOR * before).sort((first, second) => second.now - first.now);
  return (
    <>
      <header class="row">
        <h1><a class="plain" href={to("workflow", { name: workflow, version: one })}><bdi>{workflow}</bdi></a></h1>
        <span>{select("one", one)} compared with {select("other", other)}</span>
      </header>
      <Trouble error={error} />
      <p>{[
        `${share(data.one)} ${share(data.other)}`,
        ...failing.slice(0, 3).map(({ title, now, before }) => `${title} fails more often: in ${percentText(now)} of the runs, against ${percentText(before)}.`),
        slower.length > 0 && `${slower.map(({ title }) => title).slice(0, 3).join(", ")} became slower.`,
      ].filter(Boolean).join(" ")}</p>
      {data.causes.length > 0 && (
        <Section title={`Failures that began since ${data.one.created > data.other.created ? data.one.version : data.other.version}`}>
          <ul class="cards">{data.causes.map((cause) => (
            <li class="card bad" key={`${cause.step} ${cause.cause}`}>
              <p class="number">{cause.count.toLocaleString("en")}{data.leftOut > 0 && "+"}</p>
              <div>
                <h3><a href={to("run", { id: cause.sample })} data-row><bdi>{cause.step}</bdi></a></h3>
                <p class="error"><bdi>{cause.text || cause.failure}</bdi></p>
                {data.leftOut === 0 && <p class="soft">since {clock(cause.first)}, {duration(cause.first - Math.max(data.one.created, data.other.created), true)} after the deployment; last <Ago at={cause.last} /></p>}
              </div>
            </li>
          ))}</ul>
        </Section>
      )}
      <Steps steps={data.steps} heads={[data.one.version, data.other.version]} isMedian />
      <Section title="Definition">
        {data.changes.length ? <ul class="changes">{data.changes.map(({ sign, text }, index) => (
          <li key={index} class={sign === "-" ? "soft" : ""}><span aria-label={sign === "-" ? "gone:" : "new:"} role="img">{sign === "-" ? "−" : "+"}</span> <bdi>{text}</bdi></li>
        ))}</ul> : <p class="soft">No difference in steps, conditions or variables.</p>}
      </Section>
    </>
  );
}

function share({ version, runs, failed }: Version): string {
  if (!runs) return `${version} has no runs yet.`;
  return `${failed.toLocaleString("en")} of ${count(runs, "run")} of ${version} failed (${percentText((100 * failed) / runs)}).`;
}

/** Formats a percentage. A small one keeps two digits, so that it differs from none. */
function percentText(percent: number): string {
  return `${percent.toLocaleString("en", percent < 1 ? { maximumSignificantDigits: 2 } : { maximumFractionDigits: 0 })}\u00a0%`;
}

function pace({ one, other }: ComparedStep): "slower" | "faster" | "" {
  if (!one?.times || !other?.times || Math.abs(one.ms - other.ms) < DIFFERENCE_MS) return "";
  return one.ms > FACTOR * other.ms ? "slower" : other.ms > FACTOR * one.ms ? "faster" : "";
}

/** The duration of each step on both sides, the largest difference first. */
function Steps({ steps, heads, isMedian }: { steps: ComparedStep[]; heads: [string, string]; isMedian: boolean }) {
  const most = Math.max(1, ...steps.flatMap(({ one, other }) => [one?.ms ?? 0, other?.ms ?? 0]));
  const cell = (side: StepTotals | null) => (
    <td>
      {side && (side.times > 0 || side.failed > 0) ? (
        <>
          <span class="amount" aria-hidden="true"><span style={{ width: `${(100 * side.ms) / most}%` }} /></span>
          {side.times > 0 && duration(side.ms)}{!isMedian && side.times > 1 && <span class="soft"> in {count(side.times, "visit")}</span>}
          {side.retries > 0 && <> <span class="soft one-line">{count(side.retries, "retry", "retries")}</span></>}
          {side.failed > 0 && <> <span class="bad one-line">{side.failed.toLocaleString("en")} failed</span></>}
        </>
      ) : <span class="soft">{side ? "none completed" : isMedian ? "not in this version" : "not reached"}</span>}
    </td>
  );
  return (
    <Section title="Steps" aside={<span class="soft">{isMedian ? "median duration of the latest runs" : "total duration"}, largest difference first</span>}>
      <table aria-label="Steps" class="compared">
        <thead><tr><th>Step</th>{heads.map((head) => <th key={head}><bdi>{head}</bdi></th>)}<th class="end"><bdi>{heads[0]}</bdi> was</th></tr></thead>
        <tbody>{steps.map((step, index) => (
          <tr key={index}><td><bdi>{step.title}</bdi></td>{cell(step.one)}{cell(step.other)}<td class={pace(step) === "slower" ? "end bad" : "end soft"}>{pace(step) ? <>{duration(Math.abs(step.one!.ms - step.other!.ms))} <span class="pace">{pace(step)}</span></> : step.one?.times && step.other?.times ? "similar" : "–"}</td></tr>
        ))}</tbody>
      </table>
    </Section>
  );
}
