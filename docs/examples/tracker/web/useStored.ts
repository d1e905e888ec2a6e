import { useSyncExternalStore } from "react";
import { useTeam } from "./team";

const listeners = new Set<() => void>();

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

/** State that outlasts its component, a reload and the end of a session. Each tab, user and team has its own. */
export function useStored<T>(name: string, initial: T) {
  const { user, team } = useTeam();
  const key = `${user.id}/${team.id}/${name}`;
  const parse = (json: string | null): T => (json === null ? initial : JSON.parse(json));
  const read = () => sessionStorage.getItem(key);
  function update(change: (value: T) => T) {
    sessionStorage.setItem(key, JSON.stringify(change(parse(read()))));
    for (const listener of listeners) listener();
  }
  return [parse(useSyncExternalStore(subscribe, read)), update] as const;
}
