// What a signer must know besides the form: who has signed before, and which values have changed.

import { leafTexts } from "../forms/containers";
import { Icon } from "../icons";
import { Ago, Moment } from "../parts";
import { apiAddress } from "../server";
import type { Comment, ShownValue, TaskDetails, TaskId, ValueChange } from "./shapes";
import { labelOf, title } from "./words";

/** Says that an open form asks for a signature, and for whom. */
export function SignatureRequest({ task }: { task: TaskDetails }) {
  if (!task.isSigned || task.status === "DONE" || task.status === "CANCELLED") return null;
  return (
    <p class="signature-request">
      <Icon name="signatures" />
      <span>{task.startedBy ? <><strong><bdi>{task.startedBy}</bdi></strong> asks for a signature</> : "This form asks for a signature"}{task.group && <> from <bdi>{task.group}</bdi></>}.</span>
    </p>
  );
}

/** The values of the run that a form shows, which nobody can edit there. */
export function ShownValues({ of: values, task: { run, task } }: { of: ShownValue[]; task: TaskId }) {
  const paths = values.map(({ name }) => name);
  return (
    <dl class="values shown">
      {values.map(({ name, value, file }) => (
        <div key={name}>
          <dt><bdi>{labelOf(name, paths)}</bdi></dt>
          <dd>{file ? <a href={apiAddress("download/form-file", { run, task, shown: file.sha256 })} download><Icon name="download" /><bdi>{value.text}</bdi></a> : <bdi>{value.text}</bdi>}</dd>
        </div>
      ))}
    </dl>
  );
}

export function CommentList({ of: comments }: { of: Comment[] }) {
  return (
    <ul class="comments">
      {comments.map((comment, index) => (
        <li key={index}><p class="soft"><bdi>{comment.by}</bdi>, {comment.isEdited && "edited "}<Ago at={comment.time} /></p><p><bdi>{comment.text}</bdi></p></li>
      ))}
    </ul>
  );
}

export function EarlierSignatures({ task }: { task: TaskDetails }) {
  if (!task.signatures.length) return null;
  return (
    <section class="signatures">
      <h2>Earlier signatures</h2>
      <ul>
        {task.signatures.map(({ user, actor, group, time, hint, fields, comments, title: form }, index) => (
          <li key={index}>
            <p><strong>Signed by <bdi>{user}</bdi></strong>{group && <> for <bdi>{group}</bdi></>}</p>
            <p class="soft"><bdi>{title(form)}</bdi>, <Moment at={time} />{actor && <>, entered by <bdi>{actor}</bdi></>}</p>
            {hint && <p class="soft"><bdi>{hint}</bdi></p>}
            <dl class="values">
              {fields.map((field) => [field, leafTexts(field, field.value).join(", ")] as const).map(([field, text]) => text && (
                <div key={field.name}><dt><bdi>{field.title}</bdi></dt><dd><bdi>{text}</bdi></dd></div>
              ))}
            </dl>
            <CommentList of={comments} />
          </li>
        ))}
      </ul>
    </section>
  );
}

function Change({ of: { name, before, after } }: { of: ValueChange }) {
  return <><bdi>{title(name)}</bdi>{before !== null && <> from <strong><bdi>{before}</bdi></strong></>}{after !== null && <> to <strong><bdi>{after}</bdi></strong></>}</>;
}

/** Warns that the workflow no longer has the values that this form, or an earlier one, has shown. */
export function ChangedValues({ task }: { task: TaskDetails }) {
  const { forcedChanges, changedValues, signedAt, signatures } = task;
  if (!forcedChanges.length && !changedValues.length) return null;
  const isChangedAfter = (time: number | null | undefined) => Boolean(time) && forcedChanges.some((change) => !change.isUncovered && !change.isDeployment && change.time >= time!);
  const when = isChangedAfter(signedAt) ? "this signature" : isChangedAfter(signatures[0]?.time) ? "an earlier signature" : "the signing had begun";
  const isEarly = !changedValues.length && forcedChanges.every((change) => change.isEarly);
  const isUncovered = !isEarly && !changedValues.length && forcedChanges.every((change) => change.isEarly || change.isUncovered);
  const isDeployed = !isEarly && !isUncovered && !changedValues.length && forcedChanges.every((change) => change.isEarly || change.isUncovered || change.isDeployment);
  return (
    <div class="trouble changed-values" role="alert">
      <p><strong>{isDeployed ? "Newly deployed code has run after a signature" : isUncovered ? "Other values were changed" : `Values were changed ${isEarly ? "before the signing began" : `after ${when}`}`}.</strong></p>
      <ul>
        {forcedChanges.map((change, index) => (
          <li key={index}><bdi>{change.by}</bdi> {change.how} <Change of={change} />, {change.circumstance} (<Moment at={change.time} />).</li>
        ))}
        {changedValues.map((change) => (
          <li key={change.name}><bdi>{title(change.name)}</bdi> is now <strong><bdi>{change.after}</bdi></strong>. This form shows the value with which it opened.</li>
        ))}
      </ul>
    </div>
  );
}
