import { sessionToken } from "@flower/auth/client";
import { createAuthClient } from "better-auth/client";
import { organizationClient } from "better-auth/client/plugins";

export const HOME = `${location.origin}/v1/p/_/http/web`;
export const parameters = new URLSearchParams(location.search);

export const auth = createAuthClient({ plugins: [organizationClient()] });

/** Signing in or out, and changing teams, load the page again, so it has one user and one client. */
export const userToken = sessionToken();

export type User = typeof auth.$Infer.Session.user;
export type Team = { id: string; name: string; partition: string; deleteAt?: Date | null };

/** The data of one of better-auth's responses. */
export async function dataOf<T>(response: Promise<{ data: T | null; error: { message?: string; code?: string } | null }>) {
  const { data, error } = await response;
  if (error) throw Object.assign(new Error(error.message ?? "The request has failed"), { code: error.code });
  return data as T;
}

/** The user, their teams, and the team that the URL names, or else the last one opened. Null if nobody is signed in. */
export async function loadSession() {
  const login = await dataOf(auth.getSession());
  if (!login) return null;
  const teams = await dataOf(auth.$fetch<Team[]>("/organization/list"));
  const active = login.session.activeOrganizationId;
  const team = teams.find(({ id, deleteAt }) => id === (parameters.get("team") ?? active) && !deleteAt);
  // A token holds only some of a user's teams, and always the active one.
  if (team && team.id !== active) await dataOf(auth.organization.setActive({ organizationId: team.id }));
  return { user: login.user, teams, team };
}

export async function signOut() {
  await dataOf(auth.signOut());
  // The next person at this computer must not find the drafts.
  sessionStorage.clear();
  location.assign(HOME);
}
