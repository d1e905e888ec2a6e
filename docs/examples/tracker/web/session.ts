import { UserManager, type UserManagerSettings } from "oidc-client-ts";

export const HOME = `${location.origin}/v1/p/_/http/web`;

/** Signing in or out reloads the page, so each user gets a new client. */
export interface Session {
  name: string | null;
  userToken(request: { refresh: boolean }): Promise<string | undefined>;
  signIn(): void;
  signOut(): void;
}

/** Signs in with an OpenID Connect provider. */
export async function providerSession(settings: UserManagerSettings): Promise<Session> {
  const manager = new UserManager({ scope: "openid profile offline_access", ...settings, redirect_uri: HOME });
  if (new URLSearchParams(location.search).has("state")) {
    await manager.signinRedirectCallback().catch(console.error);
    history.replaceState(null, "", HOME);
  }
  const user = await manager.getUser();
  return {
    name: user && (user.profile.name ?? user.profile.sub),
    async userToken({ refresh }) {
      const current = await manager.getUser();
      return (refresh || current?.expired ? await manager.signinSilent() : current)?.access_token;
    },
    signIn: () => manager.signinRedirect(),
    signOut: () => manager.removeUser().then(() => location.reload()),
  };
}

/** Signs in as any `name@team`, with test tokens from `flower dev`. */
export function testSession(): Session {
  const login = sessionStorage.getItem("login") || null;
  const [name, partition] = login?.split("@") ?? [];
  const become = (next: string | null) => {
    sessionStorage.setItem("login", next ?? "");
    location.reload();
  };
  let token: string | undefined;
  return {
    name: name ?? null,
    async userToken({ refresh }) {
      if (refresh || !token) {
        const body = JSON.stringify({ sub: login, name, partition });
        token = (await (await fetch("/v1/dev/token", { method: "POST", body })).json()).token;
      }
      return token;
    },
    signIn: () => become(prompt("Sign in as name@team")),
    signOut: () => become(null),
  };
}
