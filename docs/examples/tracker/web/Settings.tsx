import { Invitations } from "./Invitations";
import { Keys } from "./Keys";
import { auth, dataOf } from "./session";
import { useTeam } from "./team";
import { useRequest } from "./useRequest";

export function Settings() {
  const { team, user, members, isAdmin, isOwner } = useTeam();
  const organizationId = team.id;
  const { run, pending, error } = useRequest();

  function askToRemove(name: string, email: string) {
    if (!confirm(`Remove ${name} from the team? They lose access now.`)) return;
    run(() => dataOf(auth.organization.removeMember({ memberIdOrEmail: email, organizationId })));
  }
  function askToDelete() {
    if (!confirm(`Delete “${team.name}”? All members lose access now. You can undo this for 30 days; then its data is erased.`)) return;
    run(() => dataOf(auth.organization.delete({ organizationId })).then(() => location.assign("?teams")));
  }

  return (
    <details>
      <summary>Team {team.name}</summary>
      <p>
        Partition <samp>{team.partition}</samp>
      </p>
      <ul aria-label="Members">
        {members?.map(({ userId, name, email, roles }) => (
          <li key={userId}>
            {name} ({roles.join(", ")})
            {isAdmin && userId !== user.id && (
              <button type="button" disabled={pending} onClick={() => askToRemove(name, email)}>
                Remove
              </button>
            )}
          </li>
        ))}
      </ul>
      {isAdmin && <Invitations />}
      {isAdmin && <Keys />}
      {isOwner && (
        <p>
          <button type="button" disabled={pending} onClick={askToDelete}>
            Delete team
          </button>{" "}
          Access ends now, and the data is erased after 30 days.
        </p>
      )}
      {error && <p role="alert">{error}</p>}
    </details>
  );
}
