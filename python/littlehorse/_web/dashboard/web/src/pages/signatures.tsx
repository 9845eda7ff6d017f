// The signatures on the page of a run, and the choice to change values in spite of them.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { ShownValue } from "../inbox/shapes";
import { ShownValues } from "../inbox/signatures";
import { Choice, Moment, Section, Trouble, Values } from "../parts";
import { apiAddress, type ApiError, useView } from "../server";
import type { Named, Run } from "../shapes";

interface Signature {
  task: string; signer: string; group: string; time: number; values: ShownValue[]; answer: Named[]; isRefused: boolean; isChanged: boolean;
}

interface RunSignatures { signatures: Signature[]; hasMore: boolean; canExport: boolean; warning: string; changes: { text: string; time: number | null }[] }

/** Says who has signed which values, and what has changed since. */
export function Signatures({ run }: { run: Run }) {
  // The view costs a call for each form, so it is polled slowly. A new answer or change gives it another address.
  const events = run.answeredForms + run.forcedChanges;
  const mayHaveAny = events > 0 || run.hasContinued || run.children.length > 0;
  const { data, error } = useView<RunSignatures>(mayHaveAny ? "signatures" : "", { id: run.id, events: String(events) }, 30);
  if (!data) return <Trouble error={error} />;
  if (!data.signatures.length && !data.changes.length && !data.hasMore) return null;
  const download = (form: string) => <a href={apiAddress(`download/signatures.${form}`, { id: run.id })} download>{form.toUpperCase()}</a>;
  return (
    <Section title="Signatures" aside={data.canExport && <span class="soft">Export as {download("csv")} or {download("json")}</span>}>
      {data.warning && (
        <div class="signed-changes" role="alert">
          <strong>{data.warning}.</strong>
          <ul>{data.changes.map(({ text, time }, index) => <li key={index}><bdi>{text}</bdi>{time !== null && <>, <Moment at={time} /></>}</li>)}</ul>
        </div>
      )}
      {data.hasMore && <p class="soft">The export has further signatures, which are older or belong to child runs.</p>}
      <ul class="run-signatures">{data.signatures.map((signature) => <SignatureCard key={signature.task} of={signature} run={run.id} />)}</ul>
    </Section>
  );
}

function SignatureCard({ of: { task, signer, group, time, values, answer, isRefused, isChanged }, run }: { of: Signature; run: string }) {
  return (
    <li>
      <p><strong>Signed by <bdi>{signer}</bdi></strong>{group && <> for <bdi>{group}</bdi></>}<span class="soft">, <Moment at={time} /></span></p>
      {isRefused && <p class="bad">The workflow has refused this answer.</p>}
      {isChanged && <p class="bad">This signature does not cover the later changes.</p>}
      {values.length > 0 && <><h3>Values shown</h3><ShownValues of={values} task={{ run, task }} /></>}
      <h3>Answer</h3>
      <Values of={answer} />
    </li>
  );
}

interface Override {
  isForced: boolean;
  /** Returns the response of a change. If the server refuses it because of signatures, `choice` appears. */
  watch: <T>(request: Promise<T>) => Promise<T>;
  choice: ComponentChildren;
  reset: () => void;
}

/** Offers to force a change, but only after the server has refused it because of a signed form. */
export function useOverride(): Override {
  const [isOffered, offer] = useState(false);
  const [isForced, force] = useState(false);
  return {
    isForced,
    watch: (request) => request.catch((error: ApiError) => {
      if (error.reason === "SIGNED_VALUES") offer(true);
      throw error;
    }),
    choice: isOffered && <Choice isOn={isForced} set={force}>Override the signatures. The signers and auditors will see this change under your name.</Choice>,
    reset: () => {
      offer(false);
      force(false);
    },
  };
}
