import { useState } from "react";
import { type Member, useClient, useQuery } from "./flower";

export function Settings({ team, members, me }: { team: string; members: Member[]; me?: Member }) {
  const client = useClient();
  const keys = useQuery("myKeys").data ?? [];
  const [shown, setShown] = useState<{ label: string; key: string }>();
  const [error, setError] = useState<Error>();
  const run = (call: Promise<unknown>) => call.then(() => setError(undefined), setError);
  const show = (label: string, call: Promise<string>) => run(call.then((key) => setShown({ label, key })));
  return (
    <details>
      <summary>Team {team}</summary>
      <ul aria-label="Members">
        {members.map(({ id, name, admin }) => (
          <li key={id}>
            {admin ? `${name} (admin)` : name}
            {me?.admin && id !== me.id && (
              <button type="button" onClick={() => run(client.mutate("removeMember", { member: id }))}>
                Remove
              </button>
            )}
          </li>
        ))}
      </ul>
      <ul aria-label="Your API keys">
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
        <button type="button" disabled={!me} onClick={() => show("API key, shown once", client.action("createKey"))}>
          New API key
        </button>
        <button type="button" onClick={() => show("Webhook key", client.action("webhookKey"))}>
          Show webhook key
        </button>
        {me?.admin && (
          <button type="button" onClick={() => show("Invitation code, for one user", client.action("invite"))}>
            Invite
          </button>
        )}
      </div>
      {shown && (
        <p>
          {shown.label}: <code>{shown.key}</code>
        </p>
      )}
      {error && <p role="alert">{error.message}</p>}
    </details>
  );
}
