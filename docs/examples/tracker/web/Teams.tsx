import { useEffect, useState } from "react";
import { auth, change, dataOf, type Team } from "./session";

/** Lets a user open, create or join a team. */
export function Teams({ teams }: { teams: Team[] }) {
  const [invitations, setInvitations] = useState<{ id: string; organizationName: string }[]>([]);
  const [error, setError] = useState<Error>();
  useEffect(() => {
    dataOf(auth.organization.listUserInvitations()).then(setInvitations, setError);
  }, []);
  const run: typeof change = (response) => change(response).catch(setError);
  const create = (name: string) => run(auth.organization.create({ name, slug: crypto.randomUUID() }));
  const keep = (organizationId: string) => run(auth.$fetch("/organization/cancel-deletion", { method: "POST", body: { organizationId } }));
  const open = (organizationId: string) => run(auth.organization.setActive({ organizationId }));
  return (
    <main>
      <div className="row">
        {teams.map(({ id, name, deleteAt }) => (
          <button key={id} type="button" onClick={() => (deleteAt ? keep(id) : open(id))}>
            {deleteAt ? `Undelete ${name}` : `Open ${name}`}
          </button>
        ))}
        {invitations.map(({ id, organizationName }) => (
          <button key={id} type="button" onClick={() => run(auth.organization.acceptInvitation({ invitationId: id }))}>
            Join {organizationName}
          </button>
        ))}
      </div>
      <form action={(data) => create(String(data.get("name")))}>
        <input name="name" aria-label="Team name" placeholder="Team name" maxLength={63} required />
        <button type="submit">Create team</button>
      </form>
      {error && <p role="alert">{error.message}</p>}
    </main>
  );
}
