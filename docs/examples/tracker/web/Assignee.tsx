import { useTeam } from "./team";

export function Assignee({ value, onChange }: { value?: string; onChange: (member?: string) => void }) {
  const { members } = useTeam();
  const isListed = !value || members?.some(({ userId }) => userId === value);
  return (
    <select aria-label="Assignee" value={value ?? ""} onChange={({ target }) => onChange(target.value || undefined)}>
      <option value="">Unassigned</option>
      {!isListed && <option value={value}>{members ? "Former member" : "Loading…"}</option>}
      {members?.map(({ userId, name }) => (
        <option key={userId} value={userId}>
          {name}
        </option>
      ))}
    </select>
  );
}
