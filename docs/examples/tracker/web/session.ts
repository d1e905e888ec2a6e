import { sessionToken } from "@flower/auth/client";
import { createAuthClient } from "better-auth/client";
import { organizationClient } from "better-auth/client/plugins";

export const HOME = `${location.origin}/v1/p/_/http/web`;

export const auth = createAuthClient({ plugins: [organizationClient()] });

/** Signing in or out, and changing teams, load the page again, so it has one user and one client. */
export const userToken = sessionToken();

export type Member = typeof auth.$Infer.Member;
export type Team = { id: string; name: string; partition: string; deleteAt?: Date | null };

/** The data of one of better-auth's responses. */
export async function dataOf<T>(response: Promise<{ data: T | null; error: { message?: string } | null }>) {
  const { data, error } = await response;
  if (error) throw new Error(error.message ?? "The request failed");
  return data as T;
}

/** The user, their teams, and the one that is open; null if nobody is signed in. */
export async function loadSession() {
  const login = await dataOf(auth.getSession());
  if (!login) return null;
  const teams = await dataOf(auth.$fetch<Team[]>("/organization/list"));
  const team = teams.find(({ id, deleteAt }) => id === login.session.activeOrganizationId && !deleteAt);
  const members: Member[] = team ? (await dataOf(auth.organization.listMembers())).members : [];
  return { user: login.user, teams, team, members };
}

/** Makes a change, and loads the page again. */
export async function change(response: Promise<{ data: unknown; error: { message?: string } | null }>) {
  await dataOf(response);
  location.assign(HOME);
}
