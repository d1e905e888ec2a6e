// The module `@flower/auth/client`: gets a user's tokens with their session cookie.

/** A token is renewed when this part of its lifetime has passed. */
const RENEW_AT = 0.8;
/** The pauses while the cookie of a new session is on its way, in milliseconds. */
const PAUSES = [100, 200, 400, 800, 1_500, 2_000, 3_000];

/** @type {typeof import("./client.js").tenantSchema} */
export const tenantSchema = {
  organization: {
    additionalFields: {
      partition: { type: "string", required: true, input: false },
      partitionState: { type: "string", required: true, input: false },
      deleteAt: { type: "date", required: false, input: false },
    },
  },
};

/** @type {typeof import("./client.js").sessionToken} */
export function sessionToken(url = "/api/auth", options = {}) {
  /** @type {{ token: Promise<string | null>, renewAt: number } | undefined} */
  let current;

  function renew() {
    const entry = { token: load(), renewAt: Number.POSITIVE_INFINITY };
    /** @returns {Promise<string | null>} */
    async function load(attempt = 0) {
      const [begun, send] = [Date.now(), options.fetch ?? fetch];
      const response = await send(`${url}/token`, { credentials: "include", signal: AbortSignal.timeout(30_000) });
      const body = await response.text();
      if (response.status === 401 && body.includes('"SESSION_REPLACED"') && attempt < PAUSES.length) {
        await new Promise((resolve) => setTimeout(resolve, PAUSES[attempt]));
        return load(attempt + 1);
      }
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

  return ({ refresh = false } = {}) => {
    // Calls share a request that is under way.
    const isLoading = current?.renewAt === Number.POSITIVE_INFINITY;
    if (!current || (!isLoading && (refresh || Date.now() >= current.renewAt))) current = renew();
    return current.token;
  };
}
