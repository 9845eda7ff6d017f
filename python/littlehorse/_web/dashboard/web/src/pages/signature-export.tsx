// The page "Signatures": the export of a period, for auditors.

import { change, to } from "../address";
import { title } from "../inbox/words";
import { Moment, Trouble, Waiting } from "../parts";
import { apiAddress, useView } from "../server";
import { count } from "../text";

interface Row { time: number; signer: string; form: string; run: string; rerunOf: string; values: string; answer: string; isRefused: boolean; isChanged: boolean; changedBefore: string[]; deployedAfter: string[]; laterCalls: string }
interface Period { from: string; to: string }

// Each poll makes the server flush its stores, and past signatures rarely change.
const REFRESH_SECONDS = 60;

/** Returns the days of this quarter in UTC, or of an earlier one. */
function quarter(back: number): Period {
  const now = new Date();
  const month = Math.floor(now.getUTCMonth() / 3 - back) * 3;
  const day = (later: number, number: number) => new Date(Date.UTC(now.getUTCFullYear(), month + later, number)).toISOString().slice(0, 10);
  return { from: day(0, 1), to: day(3, 0) };
}

export function SignaturesPage({ fields }: { fields: URLSearchParams }) {
  const period = fields.has("from") || fields.has("to") ? { from: fields.get("from") ?? "", to: fields.get("to") ?? "" } : quarter(0);
  const { data, error } = useView<{ rows: Row[]; hasMore: boolean }>("signature-export", { ...period }, REFRESH_SECONDS);
  const day = (name: keyof Period, label: string) => (
    <label>{label} <input type="date" value={period[name]} onChange={(event) => change({ ...period, [name]: event.currentTarget.value })} /></label>
  );
  const download = (form: string) => <a class="button" href={apiAddress(`download/signatures.${form}`, { ...period })} download>Download {form.toUpperCase()}</a>;
  return (
    <>
      <h1>Signatures</h1>
      <p class="actions">
        {day("from", "From")}{day("to", "To")}
        <button type="button" onClick={() => change({ ...quarter(1) }, true)}>Last quarter</button>
        <button type="button" onClick={() => change({ ...quarter(0) }, true)}>This quarter</button>
      </p>
      <Trouble error={error} />
      {!error && (
        <>
          <p class="actions">{download("json")}{download("csv")}</p>
          <p class="soft">Days are in UTC. The JSON is the exact copy. The CSV is for spreadsheets, and marks numbers in texts so that they stay text.</p>
          <p class="soft">The export lists changes of values and of workflow versions. It does not check the code of tasks and agents. Nor can it tell which value a signer meant a call to get.</p>
        </>
      )}
      {!data ? !error && <Waiting />
        : data.rows.length ? <Rows {...data} />
        : <p class="empty">{data.hasMore ? "Download the export to see the signatures of this period." : "Nobody has signed in this period."}</p>}
    </>
  );
}

function Rows({ rows, hasMore }: { rows: Row[]; hasMore: boolean }) {
  return (
    <section>
      <p class="soft" role="status">{hasMore ? `The first ${count(rows.length, "signature")}. The downloads have all of them.` : count(rows.length, "signature")}</p>
      <ul class="run-signatures" aria-label="Signatures of the period">
        {rows.map((row, index) => (
          <li key={index}>
            <p><strong>Signed by <bdi>{row.signer}</bdi></strong><span class="soft">, <Moment at={row.time} /></span></p>
            <p class="soft"><bdi>{title(row.form)}</bdi> in <a href={to("run", { id: row.run })}><bdi>{row.run}</bdi></a>{row.rerunOf && <>, a rerun of <bdi>{row.rerunOf}</bdi></>}</p>
            {row.values && <p><bdi>{row.values}</bdi></p>}
            {row.answer && <p><bdi>{row.answer}</bdi></p>}
            {row.isRefused && <p class="bad">The workflow has refused this answer.</p>}
            {row.changedBefore.length > 0 && <p class="bad">An operator had changed <bdi>{row.changedBefore.join(", ")}</bdi> before this signature. The run has the details.</p>}
            {row.deployedAfter.length > 0 && <p class="bad">Newly deployed code of <bdi>{row.deployedAfter.join(", ")}</bdi> has run after this signature.</p>}
            {row.isChanged && <p class="bad">This signature does not cover the later changes.</p>}
            <p><strong>Later calls.</strong> <bdi>{row.laterCalls}</bdi></p>
          </li>
        ))}
      </ul>
    </section>
  );
}
