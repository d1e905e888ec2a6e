import type { Result } from "@flower/client";
import { createContext, use } from "react";
import type { App } from "./flower";
import type { Team, User } from "./session";

/** The team that is open. The roles only choose which buttons to show; the server checks each call. */
interface OpenTeam {
  team: Team;
  user: User;
  /** Absent while they load. */
  members?: Result<App, "query", "members">;
  isOwner: boolean;
  isAdmin: boolean;
}

export const TeamContext = createContext<OpenTeam | null>(null);

export function useTeam() {
  const team = use(TeamContext);
  if (!team) throw new Error("useTeam() needs a TeamContext");
  return team;
}
