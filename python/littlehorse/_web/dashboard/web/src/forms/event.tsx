// The content of an event, in the type that its receiver declares.

import type { Draft } from "../drafts";
import { Fields, type FieldSpec } from "../fields";
import { Waiting } from "../parts";
import { useView } from "../server";

/** If `run` is empty, the type is that of the definition of the event. */
export function EventContent({ name, run, title, draft }: { name: string; run: string; title: string; draft: Draft }) {
  const { data, error } = useView<{ field: FieldSpec }>("event-form", { name, run }, 60);
  return data ? <Fields fields={[{ ...data.field, title }]} draft={draft} form={{ name, run }} /> : <Waiting error={error} />;
}
