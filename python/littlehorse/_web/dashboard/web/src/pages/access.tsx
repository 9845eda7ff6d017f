// The page "Access": rights of principals, tenants and quotas.

import { to } from "../address";
import { Blank, Moment, Section, Trouble } from "../parts";
import { useView } from "../server";

interface Principal { name: string; created: number; rights: { tenant: string; may: string[] }[] }
interface Quota { tenant: string; principal: string; perSecond: number }
interface Access { me: string; quotas: Quota[]; principals: Principal[]; tenants: { name: string; created: number }[] }

export function AccessPage() {
  const { data, error } = useView<Access>("access", {}, 30);
  if (!data) return <Blank error={error} />;
  const isOpen = data.principals.some(({ name, rights }) => name === "anonymous" && rights.some(({ may }) => may.includes("everything")));
  return (
    <>
      <h1>Access</h1>
      {isOpen && <p class="notes">Anyone who can reach the server has all rights.</p>}
      <Trouble error={error} />
      <Section title="Permissions" aside={<span class="soft">you are acting as <bdi>{data.me}</bdi> · <a href={to("login")}>log in</a></span>}>
        <table aria-label="Permissions">
          <thead><tr><th>Principal</th><th>Tenant</th><th>Permissions</th></tr></thead>
          <tbody>
            {data.principals.flatMap((principal) => principal.rights
              .filter(({ tenant, may }) => tenant || may.length || principal.rights.length === 1)
              .map(({ tenant, may }, index) => (
                <tr key={`${principal.name} ${tenant}`}>
                  <td>{index === 0 && <strong><bdi>{principal.name}</bdi></strong>}</td>
                  <td>{tenant ? <>tenant <bdi>{tenant}</bdi></> : principal.rights.length > 1 ? "everywhere else" : "everywhere"}</td>
                  <td>{may.length ? <ul class="plain-list">{may.map((right) => <li key={right}><bdi>{right}</bdi></li>)}</ul> : <span class="soft">nothing</span>}</td>
                </tr>
              )))}
          </tbody>
        </table>
      </Section>
      <Section title="Tenants">
        <table aria-label="Tenants">
          <thead><tr><th>Name</th><th class="end">Created</th></tr></thead>
          <tbody>{data.tenants.map((tenant) => <tr key={tenant.name}><td><a href={to("now", { tenant: tenant.name })}><bdi>{tenant.name}</bdi></a></td><td class="end"><Moment at={tenant.created} /></td></tr>)}</tbody>
        </table>
      </Section>
      {data.quotas.length > 0 && (
        <Section title="Quotas">
          <table aria-label="Quotas">
            <thead><tr><th>Tenant</th><th>Principal</th><th class="end">Changes per second</th></tr></thead>
            <tbody>{data.quotas.map((quota) => (
              <tr key={`${quota.tenant} ${quota.principal}`}>
                <td><bdi>{quota.tenant}</bdi></td>
                <td>{quota.principal ? <bdi>{quota.principal}</bdi> : <span class="soft">all principals</span>}</td>
                <td class="end">{quota.perSecond.toLocaleString("en")}</td>
              </tr>
            ))}</tbody>
          </table>
        </Section>
      )}
    </>
  );
}
