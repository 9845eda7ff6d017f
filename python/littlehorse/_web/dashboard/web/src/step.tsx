// The details of one step: its error first, then input and output.

import { to } from "./address";
import type { Call } from "./calls/shapes";
import { kindWord } from "./diagram/shapes";
import { Moment, Status, Values, Waiting } from "./parts";
import { useView } from "./server";
import type { Attempt, Detail, Named, Problem, StepDetail } from "./shapes";
import { clock, count, duration } from "./text";

/** The line of the source that has made a call. */
export function SourceLineOf({ source }: { source: Call["source"] }) {
  if (!source?.text) return null;
  return <p class="source-line"><code><bdi>{source.text}</bdi></code><span class="soft"><bdi>{source.file}</bdi>, line {source.line}, in <bdi>{source.function}</bdi></span></p>;
}

export function StepPanel({ run, thread, position, isPython, source }: { run: string; thread: number; position: number; isPython: boolean; source: Call["source"] }) {
  const { data, error } = useView<StepDetail>("step", { id: run, thread: String(thread), position: String(position) }, 3);
  if (!data) return <Waiting error={error} />;
  const { detail } = data;
  const attempts = detail?.attempts ?? [];
  const latest = attempts[attempts.length - 1];
  return (
    <>
      <header class="row">
        <h2><bdi>{detail?.name ?? data.title}</bdi></h2>
        <Status of={data.status} />
      </header>
      <p class="soft">
        {kindWord(data.kind)}, <Moment at={data.arrived} />{data.ended !== null && <>, took {duration(data.ended - data.arrived)}</>}
        {latest?.worker && <span class="short worker" title={latest.worker}>on <bdi>{latest.worker}</bdi></span>}
      </p>
      <SourceLineOf source={source} />
      {detail?.is_withdrawn && <p>The task is withdrawn: no worker gets it{data.ended === null && " unless its thread is resumed"}.</p>}
      {latest?.problem && <ErrorText problem={latest.problem} />}
      {data.failures.map(({ problem, is_handled }) => (
        <div key={problem.message}>
          <ErrorText problem={problem} />
          {/* In Python, every failure is raised in the workflow's code, which need not catch it. */}
          {is_handled && !isPython && <p class="soft">It was passed to a handler.</p>}
        </div>
      ))}
      {data.error && !latest?.problem && <ErrorText problem={data.error} />}
      {detail && <About detail={detail} latest={latest} />}
      {attempts.length > 1 && <Attempts series={data.series} of={attempts.map((one) => (one === latest && detail?.is_withdrawn ? { ...one, status: "withdrawn" } : one))} />}
    </>
  );
}

/** The part of an error that is relevant to the author of the task. The whole message can be expanded. */
export function ErrorText({ problem }: { problem: Problem }) {
  return (
    <div class="problem">
      <pre tabIndex={0} aria-label="Error"><bdi>{problem.told || problem.name}</bdi></pre>
      {problem.message.trim() !== problem.told.trim() && (
        <details><summary>Full message</summary><pre tabIndex={0}><bdi>{problem.message}</bdi></pre></details>
      )}
      {problem.content && <Values of={[{ name: "content", value: problem.content }]} />}
    </div>
  );
}

function Part({ title, values }: { title: string; values: Named[] | undefined }) {
  return values?.length ? <><h3>{title}</h3><Values of={values} /></> : null;
}

function About({ detail, latest }: { detail: Detail; latest: Attempt | undefined }) {
  const facts: [string, string][] = [];
  if (detail.owner) facts.push(["assigned to", detail.owner.user || `group ${detail.owner.group}`]);
  if (detail.notes) facts.push(["notes", detail.notes]);
  if (detail.key) facts.push(["key", detail.key]);
  return (
    <>
      {!!detail.checkpoints?.length && <Checkpoints of={detail.checkpoints} />}
      <Part title="Input" values={detail.inputs} />
      <Part title="Output" values={latest?.output ? [{ name: "result", value: latest.output }] : undefined} />
      <Part title="Content" values={detail.content ? [{ name: detail.name ?? "event", value: detail.content }] : undefined} />
      <Part title="Entered" values={detail.results} />
      {latest?.log && <><h3>Log</h3><pre tabIndex={0}><bdi>{latest.log}</bdi></pre></>}
      {facts.length > 0 && <dl class="values">{facts.map(([name, text]) => <div key={name}><dt>{name}</dt><dd><bdi>{text}</bdi></dd></div>)}</dl>}
      {detail.is === "Sleep" && detail.until !== undefined && <p>until <Moment at={detail.until} /></p>}
      {detail.is === "ChildRun" && detail.id && <p><a href={to("run", { id: detail.id })}>Run <bdi>{detail.id}</bdi></a></p>}
      {detail.is === "UserTask" && detail.guid && ["ASSIGNED", "UNASSIGNED"].includes(detail.status ?? "") && <p class="soft">Complete it in the <a href={to("inbox")}>inbox</a>.</p>}
    </>
  );
}

/** The steps within a task. The first line of each log is its title. */
function Checkpoints({ of }: { of: NonNullable<Detail["checkpoints"]> }) {
  return (
    <>
      <h3>Checkpoints</h3>
      <ol class="attempts">
        {of.map(({ time, text }, index) => {
          const [title, ...lines] = text.split("\n");
          return (
            <li key={index}>
              <bdi>{title}</bdi>{time !== null && <span class="soft">, <Moment at={time} /></span>}
              {lines.length > 0 && <details><summary>Log</summary><pre tabIndex={0}><bdi>{lines.join("\n")}</bdi></pre></details>}
            </li>
          );
        })}
      </ol>
    </>
  );
}

/** The attempts of a task. A series of equal ones is one line. */
function Attempts({ of, series }: { of: Attempt[]; series: number[] }) {
  let next = 0;
  return (
    <>
      <h3>Attempts</h3>
      <ol class="attempts">
        {series.map((length) => {
          const [first, last] = [of[next]!, of[(next += length) - 1]!];
          return (
            <li key={first.number}>
              <Status of={first.status} />
              {length > 1 && <> {count(length, "time")}{first.problem && " with the same error"},</>}
              {first.started !== null && <> <Moment at={first.started} /></>}
              {length > 1 && last.ended !== null && clock(last.ended) !== clock(first.started ?? 0) && <> to <Moment at={last.ended} /></>}
              {length === 1 && first.started !== null && first.ended !== null && <span class="soft">, took {duration(first.ended - first.started)}</span>}
              {first.problem && last !== of.at(-1) && <details><summary>Error</summary><ErrorText problem={first.problem} /></details>}
              {first.log && last !== of.at(-1) && <details><summary>Log</summary><pre tabIndex={0}><bdi>{first.log}</bdi></pre></details>}
            </li>
          );
        })}
      </ol>
    </>
  );
}
