// The handlers of events that have failed while their runs went on.

import { Action, Ago, RunName } from "../parts";
import { IfPermitted } from "../permitted";
import { runId, write } from "../server";
import type { FailedHandlers } from "../shapes";
import { count } from "../text";

const RUNS_SHOWN = 5;

export function FailedHandlersCard({ of }: { of: FailedHandlers }) {
  const runs = count(of.runs.length, "run");
  const rescue = (choices: object) => async () => {
    // A run that refuses must not keep the others waiting.
    const refusals: unknown[] = [];
    for (const id of of.runs) {
      await write("RescueThreadRun", { wfRunId: runId(id), threadRunNumber: 0, ...choices }).catch((error: unknown) => refusals.push(error));
    }
    if (refusals.length) throw refusals[0];
  };
  return (
    <li class="card bad">
      <p class="number">{of.count.toLocaleString("en")}</p>
      <div>
        <h3><bdi>{of.event}</bdi> in <bdi>{of.workflow}</bdi></h3>
        <p><bdi>{of.text}</bdi></p>
        <p class="soft">
          Last <Ago at={of.last} />. The handler has failed. {of.state}
        </p>
        <ul class="waits">{of.runs.slice(0, RUNS_SHOWN).map((id) => <li key={id}><RunName id={id} about={[]} /></li>)}</ul>
        <IfPermitted to="repair">
          <div class="actions">
            {of.isOutdated && <Action isMain act={rescue({ migrate: true })} ask={`Move ${runs} to the latest version, and retry the failed calls?`}>Retry with the latest version</Action>}
            {of.isHeld && <Action isMain={!of.isOutdated} act={rescue({})} ask={`Retry the failed calls in ${runs}?`}>Retry</Action>}
            <Action act={rescue({ dismiss: true })} ask={`Give up all failed handlers in ${runs}?`}>Dismiss</Action>
          </div>
        </IfPermitted>
      </div>
    </li>
  );
}
