import type { Options } from "@flower/client";
import { UserManager, type UserManagerSettings } from "oidc-client-ts";

/** Signing in or out reloads the page, so each user gets a new client. */
export interface Session {
  name: string | null;
  userToken: Options["userToken"];
  signIn(): void;
  signOut(): void;
}

/** Signs in with an OpenID Connect provider. */
export async function providerSession(settings: UserManagerSettings): Promise<Session> {
  const home = location.origin + location.pathname;
  const manager = new UserManager({ scope: "openid profile offline_access", ...settings, redirect_uri: home });
  if (new URLSearchParams(location.search).has("state")) {
    await manager.signinRedirectCallback().catch(console.error);
    history.replaceState(null, "", home);
  }
  const user = await manager.getUser();
  return {
    name: user && (user.profile.name ?? user.profile.sub),
    userToken: async ({ refresh }) => (await (refresh ? manager.signinSilent() : manager.getUser()))?.access_token,
    signIn: () => manager.signinRedirect(),
    signOut: () => manager.removeUser().then(() => location.reload()),
  };
}

/** Signs in under any name, with test tokens from `flower dev`. */
export function testSession(url: string): Session {
  const name = sessionStorage.getItem("name") || null;
  const become = (next: string | null) => {
    sessionStorage.setItem("name", next ?? "");
    location.reload();
  };
  let token: string | undefined;
  return {
    name,
    async userToken({ refresh }) {
      if (name && (refresh || !token)) {
        const body = JSON.stringify({ sub: name, name });
        token = (await (await fetch(`${url}/v1/dev/token`, { method: "POST", body })).json()).token;
      }
      return token;
    },
    signIn: () => become(prompt("Your name")),
    signOut: () => become(null),
  };
}
