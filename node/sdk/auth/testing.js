// The module `@flower/auth/testing`: signs users up and in, for an application under `@flower/sdk/testing`.

import { sessionToken } from "./client.js";

/** How mail.js logs a mail under `flower dev`. */
const LOGGED_MAIL = /^Mail to (\S+) \((.*?)\): (.*)\n([\s\S]*)$/;

/** @type {typeof import("./testing.js").mails} */
export async function mails(app) {
  await app.advance(0);
  const response = await fetch(`${app.adminUrl}/v1/admin/logs?function=authMail`);
  /** @type {{ calls: { requestId: string, console: { text: string }[] }[] }} */
  const { calls } = await response.json();
  // Jobs run side by side, and are logged as they end. Their ids are in the order of scheduling.
  calls.sort((a, b) => (a.requestId < b.requestId ? -1 : 1));
  const matches = calls.flatMap((call) => call.console.map(({ text }) => LOGGED_MAIL.exec(text))).filter((match) => match !== null);
  return matches.map(([, to, kind, subject, url]) => ({ to, kind, subject, url }));
}

/** @type {typeof import("./testing.js").browser} */
export function browser(app, { path = "/api/auth", headers = {} } = {}) {
  /** @type {Map<string, string>} */
  const cookies = new Map();

  /** @type {import("./testing.js").Browser["request"]} */
  async function request(route, body) {
    const cookie = [...cookies].map((pair) => pair.join("=")).join("; ");
    const response = await fetch(URL.canParse(route) ? route : app.url + path + route, {
      redirect: "manual",
      headers: { origin: app.url, ...(cookie && { cookie }), ...(body && { "content-type": "application/json" }), ...headers },
      ...(body && { method: "POST", body: JSON.stringify(body) }),
    });
    for (const line of response.headers.getSetCookie()) {
      const [, name = "", value] = /^([^=]*)=([^;]*)/.exec(line) ?? [];
      if (value) cookies.set(name, value);
      else cookies.delete(name);
    }
    return response;
  }

  /** @type {(route: string, body?: object) => Promise<Response>} */
  async function expect(route, body) {
    const response = await request(route, body);
    if (response.status >= 400) throw new Error(`${route} failed with status ${response.status}: ${await response.text()}`);
    return response;
  }

  /** @type {import("./testing.js").Browser["signIn"]} */
  const signIn = async ({ email, password }) => (await (await expect("/sign-in/email", { email, password })).json()).user.id;

  return {
    request,
    call: async (route, body) => (await expect(route, body)).json(),
    signIn,
    async signUp({ email, password = "a password for tests", name = email.split("@")[0], ...fields }) {
      await expect("/sign-up/email", { email, password, name, ...fields });
      const link = (await mails(app)).findLast(({ to, kind }) => to === email.toLowerCase() && kind === "verify-email");
      if (link) await expect(link.url);
      return signIn({ email, password });
    },
    // Never cached, because the test may have advanced the clock or changed the user.
    userToken: () => sessionToken("", { fetch: (route) => request(route) })(),
  };
}
