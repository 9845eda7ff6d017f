// Shown on the start page until something has run: how to write, deploy and run a workflow.

import { to } from "../address";
import { Copy } from "../long-value";
import { Section } from "../parts";
import { useView } from "../server";

/** The first program of docs/start/tutorial.md. */
const PROGRAM = `"""A café."""

from littlehorse.durable import application, task, workflow

application("cafe")


@task
async def brew(drink: str) -> str:
    return f"a cup of {drink}"


@workflow
async def order(drink: str) -> str:
    cup = await brew(drink)
    return cup
`;
const WORKFLOWS_NAMED = 5;

export function FirstSteps() {
  const { data } = useView<{ workflows: { name: string }[] }>("workflows", {}, 5);
  if (!data) return null;
  const names = data.workflows.slice(0, WORKFLOWS_NAMED).map(({ name }) => name);
  if (names.length) {
    return (
      <Section title="No workflow has run yet">
        <p>Start one: {names.map((name, index) => <span key={name}>{index > 0 && ", "}<a href={to("workflow", { name })}><bdi>{name}</bdi></a></span>)}
          {data.workflows.length > names.length && <> or <a href={to("workflows")}>another one</a></>}.</p>
      </Section>
    );
  }
  return (
    <Section title="Run your first workflow">
      <ol class="first-steps">
        <li>
          <h3>1. Save this as cafe.py</h3>
          <p class="soft">Tasks and workflows are ordinary functions. The server stores each step of a workflow.</p>
          <Code text={PROGRAM} name="cafe.py" />
        </li>
        <li>
          <h3>2. Deploy it and start a worker</h3>
          <Code text={"lh deploy cafe.py\nlh work cafe.py"} name="Commands that deploy" />
          <h3>3. Run it from another terminal</h3>
          <Code text="lh runs start order --var drink=tea" name="Command that runs" />
          <p class="soft">The run then appears here, with the input, result and duration of each step. You can stop the worker or the server at any time: the run continues when they are back.</p>
        </li>
      </ol>
    </Section>
  );
}

function Code({ text, name }: { text: string; name: string }) {
  return <div class="code-block"><Copy text={text} /><pre tabIndex={0} aria-label={name}>{text}</pre></div>;
}
