import { useEffect, useState } from "react";
import { useClient, useQuery } from "./flower";

/** Lets a user without a team create or join one. */
export function Team() {
  const client = useClient();
  const state = useQuery("myState");
  const [error, setError] = useState<string>();
  useEffect(() => {
    // The next token has the team.
    if (state.data === "ready") location.reload();
  }, [state.data]);
  const run = (call: Promise<unknown>) => call.then(() => setError(undefined), ({ message }) => setError(message));

  if (state.error) return <p role="alert">{state.error.message}</p>;
  if (state.data !== "absent" && state.data !== "refused") return <p>Loading…</p>;
  return (
    <main>
      <form action={(data) => run(client.mutate("createTeam", { name: String(data.get("name")) }))}>
        <input name="name" aria-label="Team name" placeholder="Team name" maxLength={63} required />
        <button type="submit">Create team</button>
      </form>
      <form action={(data) => run(client.action("joinTeam", { code: String(data.get("code")) }))}>
        <input name="code" aria-label="Invitation" placeholder="Invitation code" maxLength={100} required />
        <button type="submit">Join team</button>
      </form>
      {(error || state.data === "refused") && <p role="alert">{error ?? "That name is taken"}</p>}
    </main>
  );
}
