// The choices that apply to all pages: time zone, theme and tenant.

import { go, read } from "./address";
import { useView } from "./server";
import { stored } from "./stored";
import { zone, zoneName } from "./text";

export const theme = stored("theme", "auto");

export function Preferences() {
  const shown = zone.use();
  return (
    <>
      <label>Times <select value={shown} onChange={(event) => zone.set(event.currentTarget.value)}>
        <option value="local">{shown === "local" && zoneName() !== "UTC" ? zoneName() : "local"}</option>
        <option value="utc">UTC</option>
      </select></label>
      <label>Theme <select value={theme.use()} onChange={(event) => theme.set(event.currentTarget.value)}>
        <option value="auto">system</option>
        <option value="light">light</option>
        <option value="dark">dark</option>
      </select></label>
    </>
  );
}

/** Selects the tenant of all pages, if there are several. */
export function Tenant({ label = "Tenant" }: { label?: string }) {
  const chosen = read().tenant;
  const { data } = useView<{ tenant: string; tenants: string[] }>("tenants", {}, 60);
  const shown = chosen || data?.tenant || "";
  const names = [...new Set([...(data?.tenants ?? []), shown])].filter(Boolean);
  if (names.length < 2 && !chosen) return null;
  return (
    <label class="tenant">{label} <select value={shown} onChange={(event) => go("now", { tenant: event.currentTarget.value })}>
      {names.map((name) => <option key={name} value={name}>{name}</option>)}
    </select></label>
  );
}
