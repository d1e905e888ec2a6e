import { useEffect, useState } from "react";
import { Form } from "./Form";
import { auth, dataOf } from "./session";
import { useTeam } from "./team";
import { useRequest } from "./useRequest";

async function listPending(organizationId: string) {
  const all = await dataOf(auth.organization.listInvitations({ query: { organizationId } }));
  return all.filter(({ status, expiresAt }) => status === "pending" && expiresAt > new Date());
}

export function Invitations() {
  const { team, members } = useTeam();
  const organizationId = team.id;
  const [invitations, setInvitations] = useState<{ id: string; email: string }[]>([]);
  const [address, setAddress] = useState("");
  const [note, setNote] = useState("");
  const { run, pending, error } = useRequest();
  // Invitations cannot be watched, but accepting one changes the members.
  useEffect(() => void (members && listPending(organizationId).then(setInvitations, console.warn)), [organizationId, members]);

  const change = (request: () => Promise<unknown>, note: string) =>
    run(async () => {
      setNote("");
      await request();
      setNote(note);
      setInvitations(await listPending(organizationId));
    });
  async function send(email: string) {
    await dataOf(auth.organization.inviteMember({ email, role: "member", organizationId, resend: true }));
    setAddress((typed) => (typed === email ? "" : typed));
  }
  const invite = (email: string) => change(() => send(email), `Sent an invitation to ${email}.`);
  const cancel = (invitationId: string) => change(() => dataOf(auth.organization.cancelInvitation({ invitationId })), "Cancelled the invitation.");

  return (
    <Form onSubmit={() => invite(address)}>
      <ul aria-label="Invitations">
        {invitations.map(({ id, email }) => (
          <li key={id}>
            {email} (invited)
            <button type="button" disabled={pending} onClick={() => invite(email)}>
              Resend
            </button>
            <button type="button" disabled={pending} onClick={() => confirm(`Cancel the invitation to ${email}?`) && cancel(id)}>
              Cancel
            </button>
          </li>
        ))}
      </ul>
      <div className="row">
        <input type="email" aria-label="Email" placeholder="Email" required value={address} onChange={({ target }) => setAddress(target.value)} />
        <button type="submit" disabled={pending}>
          Invite
        </button>
      </div>
      {note && <output>{note}</output>}
      {error && <p role="alert">{error}</p>}
    </Form>
  );
}
