import { useEffect, useState } from "react";
import { explain } from "./errors";
import { Form } from "./Form";
import { auth, dataOf, parameters, type Team, type User } from "./session";
import { useRequest } from "./useRequest";

/** Slugs are unique, so a repeated request from this page cannot create a second team. */
const slug = crypto.randomUUID();

const open = (id: string) => location.assign(`?team=${id}`);

/** Lets a user open, create or join a team. */
export function Teams({ teams, user, note }: { teams: Team[]; user: User; note?: string }) {
  const [name, setName] = useState("");
  const { run, pending, error } = useRequest();
  const create = () => run(async () => open((await dataOf(auth.organization.create({ name: name.trim(), slug }))).id));
  return (
    <main>
      {note && <p role="alert">{note}</p>}
      <ul aria-label="Teams">
        {teams.map((team) => (
          <li key={team.id}>{team.deleteAt ? <Deleted team={team} deleteAt={team.deleteAt} /> : <a href={`?team=${team.id}`}>{team.name}</a>}</li>
        ))}
      </ul>
      <Offers user={user} />
      <Form onSubmit={create}>
        <input aria-label="Team name" placeholder="Team name" maxLength={63} value={name} onChange={({ target }) => setName(target.value)} />
        <button type="submit" disabled={pending || !name.trim()}>
          {pending ? "Creating…" : "Create team"}
        </button>
        {error && <p role="alert">{error}</p>}
      </Form>
    </main>
  );
}

function Deleted({ team: { id: organizationId, name }, deleteAt }: { team: Team; deleteAt: Date }) {
  const [mayUndo, setMayUndo] = useState<boolean>();
  const { run, pending, error } = useRequest();
  useEffect(() => {
    const permission = dataOf(auth.organization.hasPermission({ organizationId, permissions: { organization: ["delete"] } }));
    permission.then(({ success }) => setMayUndo(success), console.warn);
  }, [organizationId]);
  async function undo() {
    await dataOf(auth.$fetch("/organization/cancel-deletion", { method: "POST", body: { organizationId } }));
    open(organizationId);
  }
  return (
    <>
      {name} is deleted. Its data is erased on {deleteAt.toLocaleDateString(undefined, { dateStyle: "long" })}.
      {mayUndo === false && " Until then, its owner can undo that."}
      {mayUndo && (
        <button type="button" disabled={pending} onClick={() => run(undo)}>
          Undelete {name}
        </button>
      )}
      {error && <p role="alert">{error}</p>}
    </>
  );
}

/** The invitations that the user can accept. */
function Offers({ user }: { user: User }) {
  const [offers, setOffers] = useState<{ id: string; organizationId: string; organizationName: string }[]>([]);
  const [note, setNote] = useState<string>();
  const { run, pending, error } = useRequest();
  useEffect(() => {
    const linked = parameters.get("invitation");
    dataOf(auth.organization.listUserInvitations()).then(
      (all) => {
        const offers = all.filter(({ expiresAt }) => expiresAt > new Date());
        setOffers(offers);
        if (linked && !offers.some(({ id }) => id === linked)) setNote(`That invitation is used, cancelled or expired, or is not for ${user.email}.`);
      },
      (error) => setNote(explain(error)),
    );
  }, [user]);
  const join = (invitationId: string, team: string) => run(() => dataOf(auth.organization.acceptInvitation({ invitationId })).then(() => open(team)));
  return (
    <div className="row">
      {offers.map(({ id, organizationId, organizationName }) => (
        <button key={id} type="button" disabled={pending} onClick={() => join(id, organizationId)}>
          Join {organizationName}
        </button>
      ))}
      {(error ?? note) && <p role="alert">{error ?? note}</p>}
    </div>
  );
}
