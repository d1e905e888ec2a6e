import { useState } from "react";
import { useClient, useQuery } from "./flower";
import { auth, change, dataOf, type Member, type Team } from "./session";

type Run = (call: Promise<unknown>) => Promise<void>;

function Keys({ run }: { run: Run }) {
  const client = useClient();
  const keys = useQuery("keys").data ?? [];
  const [shown, setShown] = useState<{ label: string; key: string }>();
  const show = (label: string, call: Promise<string>) => run(call.then((key) => setShown({ label, key })));
  return (
    <>
      <ul aria-label="API keys">
        {keys.map(({ id, ending }) => (
          <li key={id}>
            trk_…{ending}
            <button type="button" onClick={() => run(client.mutate("revokeKey", { key: id }))}>
              Revoke
            </button>
          </li>
        ))}
      </ul>
      <div className="row">
        <button type="button" onClick={() => show("API key, shown once", client.action("createKey"))}>
          New API key
        </button>
        <button type="button" onClick={() => show("Webhook key", client.action("webhookKey"))}>
          Show webhook key
        </button>
      </div>
      {shown && (
        <p>
          {shown.label}: <code>{shown.key}</code>
        </p>
      )}
    </>
  );
}

export function Settings({ team, members, me }: { team: Team; members: Member[]; me?: Member }) {
  const [error, setError] = useState<Error>();
  const run: Run = (call) => call.then(() => setError(undefined), setError);
  const organizationId = team.id;
  const isAdmin = me?.role === "owner" || me?.role === "admin";
  const invite = (email: string) => run(dataOf(auth.organization.inviteMember({ email, role: "member", organizationId })));
  return (
    <details>
      <summary>Team {team.name}</summary>
      <p>
        Partition <samp>{team.partition}</samp>
      </p>
      <ul aria-label="Members">
        {members.map(({ id, user, role }) => (
          <li key={id}>
            {user.name} ({role})
            {isAdmin && id !== me.id && (
              <button type="button" onClick={() => run(change(auth.organization.removeMember({ memberIdOrEmail: id, organizationId })))}>
                Remove
              </button>
            )}
          </li>
        ))}
      </ul>
      {isAdmin && (
        <form action={(data) => invite(String(data.get("email")))}>
          <input name="email" type="email" aria-label="Email" placeholder="Email" required />
          <button type="submit">Invite</button>
        </form>
      )}
      {isAdmin && <Keys run={run} />}
      {me?.role === "owner" && (
        <button type="button" onClick={() => run(change(auth.organization.delete({ organizationId })))}>
          Delete team in 30 days
        </button>
      )}
      {error && <p role="alert">{error.message}</p>}
    </details>
  );
}
