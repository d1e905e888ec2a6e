// Types of `@flower/auth/client`.

/**
 * Returns a `userToken` function for `connect`. It caches the token, and resolves to null for a
 * user who is signed out. Make a new one, and a new client, when a user signs in or out. If someone
 * else signs in from another tab, the client's calls and watches fail with `user-changed`.
 * @param url Where the login routes are served; `/api/auth` by default.
 */
export function sessionToken(
  url?: string,
  options?: { fetch?: (url: string, init: RequestInit) => Promise<Response> },
): (request?: { refresh?: boolean }) => Promise<string | null>;

/** Types the fields that an organization has as a tenant: `organizationClient({ schema: tenantSchema })`. */
export const tenantSchema: {
  organization: {
    additionalFields: {
      partition: { type: "string"; required: true; input: false };
      partitionState: { type: "string"; required: true; input: false };
      deleteAt: { type: "date"; required: false; input: false };
    };
  };
};
