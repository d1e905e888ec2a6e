import { sessionToken } from "@flower/auth/client";
import { createAuthClient } from "better-auth/client";

export const HOME = `${location.origin}/v1/p/_/http/web`;

export const auth = createAuthClient();

/** Signing in or out, and joining a team, load the page again, so it has one user and one client. */
export const userToken = sessionToken();

/** The claims of the user's token, or null if nobody is signed in. */
export async function currentUser(): Promise<{ name: string; partition: string | null } | null> {
  const payload = (await userToken())?.split(".")[1];
  if (!payload) return null;
  const bytes = Uint8Array.from(atob(payload.replaceAll("-", "+").replaceAll("_", "/")), (char) => char.charCodeAt(0));
  return JSON.parse(new TextDecoder().decode(bytes));
}

export async function signOut() {
  const { error } = await auth.signOut();
  if (error) alert(error.message ?? "Signing out failed");
  else location.assign(HOME);
}
