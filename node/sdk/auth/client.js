// The module `@flower/auth/client`: gets a user's tokens with their session cookie.

/** A token is renewed when this part of its lifetime has passed. */
const RENEW_AT = 0.8;

/** @type {typeof import("./client.js").sessionToken} */
export function sessionToken(url = "/api/auth", options = {}) {
  /** @type {{ token: Promise<string | null>, renewAt: number } | undefined} */
  let current;

  function renew() {
    const entry = { token: load(), renewAt: Number.POSITIVE_INFINITY };
    async function load() {
      const [begun, send] = [Date.now(), options.fetch ?? fetch];
      const response = await send(`${url}/token`, { credentials: "include", signal: AbortSignal.timeout(30_000) });
      const body = await response.text();
      if (response.status === 401) return null;
      if (!response.ok) throw new Error(`cannot get a login token: status ${response.status}`);
      const { token, expiresIn } = JSON.parse(body);
      entry.renewAt = begun + expiresIn * 1_000 * RENEW_AT;
      return token;
    }
    // Only a token is kept.
    const settled = () => {
      if (entry.renewAt === Number.POSITIVE_INFINITY) entry.renewAt = 0;
    };
    entry.token.then(settled, settled);
    return entry;
  }

  const userToken = ({ refresh = false } = {}) => {
    // Calls share a request that is under way.
    const isLoading = current?.renewAt === Number.POSITIVE_INFINITY;
    if (!current || (!isLoading && (refresh || Date.now() >= current.renewAt))) current = renew();
    return current.token;
  };
  // All tabs share the cookie, so another user can sign in while this page still shows the first.
  return Object.assign(userToken, { singleUser: true });
}
