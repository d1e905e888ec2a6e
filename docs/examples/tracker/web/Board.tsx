import { useEffect } from "react";
import { endsAccess } from "./errors";
import { useQuery } from "./flower";
import { Issues } from "./Issues";
import { NewIssue } from "./NewIssue";
import { Settings } from "./Settings";
import { Status } from "./Status";
import type { Team, User } from "./session";
import { TeamContext } from "./team";

export function Board({ team, user, onAccessEnd }: { team: Team; user: User; onAccessEnd: () => void }) {
  const { data: members, error } = useQuery("members");
  const hasAccess = !endsAccess(error);
  useEffect(() => {
    if (!hasAccess) onAccessEnd();
  }, [hasAccess, onAccessEnd]);
  const roles = members?.find(({ userId }) => userId === user.id)?.roles ?? [];
  const isOwner = roles.includes("owner");
  if (!hasAccess) return null;
  return (
    <TeamContext value={{ team, user, members, isOwner, isAdmin: isOwner || roles.includes("admin") }}>
      <main>
        <Settings />
        <NewIssue />
        <Issues />
      </main>
      <Status />
    </TeamContext>
  );
}
