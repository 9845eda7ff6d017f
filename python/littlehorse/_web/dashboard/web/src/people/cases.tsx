// The page "My cases": where the runs that a person has started stand, and who has them.

import { to } from "../address";
import { title } from "../inbox/words";
import { Ago, Blank, Moment, Trouble } from "../parts";
import { useView } from "../server";

interface Case {
  run: string; workflow: string; state: string; started: number; ended: number | null; outcome: string;
  forms: { title: string; holder: string; since: number; due: number | null }[];
}

export function CasesPage({ fields }: { fields: URLSearchParams }) {
  const { data, error } = useView<{ cases: Case[]; next: string; isPartial: boolean }>("cases", { after: fields.get("after") ?? "" }, 10);
  if (!data) return <Blank error={error} />;
  return (
    <div class="personal">
      <header class="row"><h1>My cases</h1><a href={to("personal")}>Get a message when one ends</a></header>
      <Trouble error={error} />
      {data.isPartial && <p class="notes">Some cases cannot be loaded at the moment, so this list may be incomplete.</p>}
      {!data.cases.length && !data.isPartial && <p class="empty">You have not started a case yet.</p>}
      <ul class="cards">{data.cases.map((one) => <CaseCard key={one.run} of={one} />)}</ul>
      {data.next && <p><a class="button" href={to("cases", { after: data.next })}>Next page</a></p>}
    </div>
  );
}

function CaseCard({ of }: { of: Case }) {
  return (
    <li class="card">
      <div>
        <h2><bdi>{title(of.workflow)}</bdi> <a href={to("run", { id: of.run })}><bdi>{of.run}</bdi></a></h2>
        <p><strong>{title(of.state)}</strong>{of.outcome && <>: <bdi>{of.outcome}</bdi></>}</p>
        {of.forms.map((form, index) => (
          <p key={index}><bdi>{title(form.title)}</bdi> is with <bdi>{form.holder}</bdi>{form.due && <>, due by <Moment at={form.due} /></>}.</p>
        ))}
        <p class="soft">Started <Ago at={of.started} />{of.ended && <>, ended <Ago at={of.ended} /></>}.</p>
      </div>
    </li>
  );
}
