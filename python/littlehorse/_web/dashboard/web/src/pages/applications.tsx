// The filter by application, which lists show once an application has been deployed.

export function ApplicationFilter({ of, chosen, choose }: { of: { application: string }[]; chosen: string; choose: (application: string) => void }) {
  const names = [...new Set([...of.map(({ application }) => application), chosen])].filter(Boolean).sort();
  if (!names.length) return null;
  return (
    <label>Application <select value={chosen} onChange={(event) => choose(event.currentTarget.value)}>
      <option value="">any</option>
      {names.map((name) => <option key={name} value={name}>{name}</option>)}
    </select></label>
  );
}
