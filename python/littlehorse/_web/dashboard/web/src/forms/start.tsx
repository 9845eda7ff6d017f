// The form that starts a run of a workflow, or schedules runs.

import { useState } from "preact/hooks";
import { go } from "../address";
import { useDraft } from "../drafts";
import { Fields, type FieldSpec, Unstored } from "../fields";
import { useProfile } from "../inbox/user";
import { Action, Waiting } from "../parts";
import { useIsPermitted } from "../permitted";
import { enteredOptions, optionFields, type Schedule, WHEN_HELP } from "./schedules";
import { submit, useView } from "../server";
import type { Workflow } from "../shapes";
import { count, withoutAgentState } from "../text";

const SCHEDULE: FieldSpec = {
  name: "cron", title: "On a schedule", type: "ID", isRequired: false,
  help: WHEN_HELP,
};
const REPLACES: FieldSpec = { name: "replaces", title: "Replace a schedule that has this id", type: "BOOL", isRequired: false, help: "" };

/** `uncopied` has the inputs that are masked in the earlier run, or no longer known. */
interface StartForm { fields: FieldSpec[]; uncopied: string[] }

/** A field for each input that the workflow declares. Those of the run `like` are filled in. */
export function Start({ workflow, isLatest, like, schedules }: { workflow: Workflow; isLatest: boolean; like: string; schedules: Schedule[] }) {
  const form = { name: workflow.name, version: workflow.version, like };
  const { data, error } = useView<StartForm>(workflow.parent ? "" : "start-form", form, 60);
  const hidden = workflow.threads[0]!.variables.filter(({ isMasked }) => isMasked).map(({ name }) => name);
  const inputs = useDraft(`start ${workflow.name} ${like}`, hidden);
  const options = useDraft(`start-options ${workflow.name}`);
  const mayOpenRuns = !useProfile().data?.closedPages.includes("run");
  const [started, setStarted] = useState("");
  if (!useIsPermitted("start")) return <p class="soft">You may not start runs.</p>;
  if (workflow.parent) return <p class="soft">Runs of <bdi>{workflow.parent}</bdi> start runs of this workflow.</p>;
  if (!data) return <Waiting error={error} />;
  const { fields, uncopied } = data;
  const others = withoutAgentState(fields).filter(({ isRequired }) => !isRequired);
  const cron = options.texts.cron?.trim() ?? "";
  const id = options.texts["run-id"]?.trim() ?? "";
  const keepsExisting = options.texts.replaces !== "true";
  const replaced = keepsExisting ? undefined : schedules.find((one) => one.id === id);
  const start = async () => {
    setStarted("");
    const [majorVersion, revision] = workflow.version.split(".").map(Number);
    // Without a version, a schedule always uses the latest one.
    const request = { wfSpecName: workflow.name, ...(isLatest ? {} : { majorVersion, revision }), ...(id && { id }), ...(cron && { cronExpression: cron }) };
    const chosen = enteredOptions(options);
    // The RPC of the contract also works with rights for certain names only.
    const needsOptions = cron && (Object.keys(chosen).length > 0 || !keepsExisting || /^every /i.test(cron));
    // A replaced schedule keeps the options that the user has not changed.
    const defaults = keepsExisting && { time_zone: "", overlap: "WAIT", catch_up: "ALL" };
    const change = { id, target: request, cron, ...defaults, ...chosen, keeps_existing: keepsExisting };
    const [rpc, sent] = needsOptions ? ["ChangeSchedule", change] : [cron ? "ScheduleWf" : "RunWf", request];
    const run = await inputs.check(submit<{ id: { id: string } }>(rpc, sent, inputs.texts, { like }));
    inputs.discard();
    options.discard();
    if (cron) return;
    if (mayOpenRuns) go("run", { id: run.id.id });
    else setStarted(run.id.id);
  };
  const changed = Object.keys(inputs.texts).map((path) => path.split("/")[0]);
  const hasMore = others.some(({ name, value }) => value || changed.includes(name) || uncopied.includes(name)) || Object.keys(options.texts).length > 0;
  return (
    <form class="start" onSubmit={(event) => event.preventDefault()}>
      <h2>Start a run</h2>
      {uncopied.length > 0 && <p class="gaps" role="note">These inputs are masked or no longer known, so they were not copied: <bdi>{fields.filter(({ name }) => uncopied.includes(name)).map(({ title }) => title).join(", ")}</bdi>.</p>}
      <Fields fields={fields.filter(({ isRequired }) => isRequired)} draft={inputs} form={form} />
      <details open={hasMore}>
        <summary>More: {others.length > 0 && `${count(others.length, "value")}, `}a schedule, an id of your own</summary>
        <Fields fields={others} draft={inputs} form={form} />
        <Fields draft={options} fields={[SCHEDULE, {
          name: "run-id", title: cron ? "Id of the schedule" : "Id of the run", help: "A second start with the same id has no effect.", type: "ID", isRequired: false,
        }]} />
        {cron && <Fields draft={options} fields={[...optionFields(replaced), ...(id ? [REPLACES] : [])]} />}
        {replaced?.declaration && <p class="gaps" role="note"><bdi>{replaced.declaration}</bdi></p>}
      </details>
      <Unstored draft={inputs} />
      <Action isMain act={start}>{cron ? "Schedule" : "Start"}</Action>
      {started && <p role="status">The run <bdi>{started}</bdi> has started.</p>}
    </form>
  );
}
