// The case of a run, which is its whole tree: the legal holds, and the export for auditors.

import { useState } from "preact/hooks";
import { useDraft } from "../drafts";
import { Fields } from "../fields";
import { Action, Moment, Section, Trouble } from "../parts";
import { IfPermitted } from "../permitted";
import { apiAddress, runId, useView, write } from "../server";

interface Hold { number: number; reason: string; by: string; time: number }

export function Case({ id }: { id: string }) {
  const { data, error } = useView<{ holds: Hold[] | null }>("holds", { id }, 60);
  const wfRunId = runId(id);
  return (
    <Section title="Case">
      <Trouble error={error} />
      {data?.holds?.map(({ number, reason, by, time }) => (
        <div key={number}>
          <p><strong>Under a legal hold</strong> by <bdi>{by}</bdi><span class="soft">, <Moment at={time} /></span>: <bdi>{reason}</bdi></p>
          <IfPermitted to="hold">
            <WithReason name={`lift ${id} ${number}`} opener="Lift the hold" confirmation="Lift it"
              help="Without another hold, the case is deleted when its retention has ended."
              act={(text) => write("LiftLegalHold", { wfRunId, number, reason: text })} />
          </IfPermitted>
        </div>
      ))}
      <div class="actions">
        <a class="button" href={apiAddress("download/case", { id })} download>Export the case</a>
        {data?.holds && (
          <IfPermitted to="hold">
            <WithReason name={`hold ${id}`} opener="Place a legal hold" confirmation="Place it"
              help="Nothing of this run's tree is deleted until the hold is lifted."
              act={(text) => write("PlaceLegalHold", { wfRunId, reason: text })} />
          </IfPermitted>
        )}
      </div>
    </Section>
  );
}

/** A button that asks for a reason first. */
function WithReason({ name, opener, confirmation, help, act }: {
  name: string; opener: string; confirmation: string; help: string; act: (reason: string) => Promise<unknown>;
}) {
  const draft = useDraft(name);
  const [isOpen, open] = useState(false);
  if (!isOpen) return <button type="button" onClick={() => open(true)}>{opener}</button>;
  const close = () => {
    draft.discard();
    open(false);
  };
  return (
    <div class="inline-form">
      <Fields fields={[{ name: "reason", title: "Reason", help, type: "STR", isRequired: true }]} draft={draft} />
      <Action isMain act={() => act(draft.texts.reason ?? "")} done={close}>{confirmation}</Action>
      <button type="button" onClick={close}>Cancel</button>
    </div>
  );
}
