// Starts the applications that have tenants.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { sessionToken } from "../../sdk/auth/client.js";
import { browser } from "../../sdk/auth/testing.js";
import { connect } from "../../sdk/client/client.js";
import { source } from "./actions-support.mjs";
import { authProject } from "./auth-support.mjs";
import { startWithBackups } from "./backups.mjs";
import { eventually } from "./dev-cluster.mjs";
import { fileStore } from "./files-support.mjs";
import { start } from "./project.mjs";

export const PASSWORD = "a password for tests";

/** Runs tenants-changes-app.js under the test clock. */
export async function startWithClock(t) {
  const app = await start(authProject(t, { "app.js": source("tenants-changes-app.js") }).path("app.js"));
  t.after(app.stop);
  return {
    app,
    count: (table, partition = "_") => app.client.partition(partition).query("count", { table }, { read: "fresh" }),
    async signUp(name) {
      const own = browser(app);
      const email = `${name}@example.com`;
      return { ...own, email, id: (await own.call("/sign-up/email", { email, name, password: PASSWORD })).user.id };
    },
    /** Calls a mutation for users, and returns its result or the code of its error. */
    save(userToken, partition) {
      const db = connect(app.url, { userToken, partition });
      return db.mutate("save").catch(({ code }) => code).finally(() => db.close());
    },
  };
}

/** Runs tenants-app.js on two groups, with backups and a file store. */
export async function startTenants(t) {
  const mails = [];
  const paused = [];
  const server = createServer({ keepAliveTimeout: 0 }, async (request, response) => {
    const body = await text(request);
    if (request.url === "/pause") return paused.push(() => response.end());
    mails.push(JSON.parse(body));
    response.end();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const { run, read } = authProject(t, { "app.js": source("tenants-app.js").replace("`SERVICE", `\`http://127.0.0.1:${server.address().port}`) });
  run("../node_modules/.bin/esbuild app.js --bundle --minify --format=esm --external:@flower/sdk --outfile=bundle.js");
  const { env } = await fileStore(t);
  const dev = await startWithBackups(t, read("bundle.js"), { groups: 2, env });

  /** Takes the link from the oldest unread mail of this kind. */
  const link = (email, wanted) =>
    eventually(() => {
      const index = mails.findIndex(({ to, kind }) => to === email && kind === wanted);
      assert.ok(index >= 0, `no ${wanted} mail to ${email}`);
      return mails.splice(index, 1)[0].url;
    });

  function client(userToken, partition, { url = dev.url, ...options } = {}) {
    const db = connect(url, { userToken, partition, ...options });
    t.after(() => db.close());
    return db;
  }

  async function signUp(name) {
    const own = browser(dev);
    const email = `${name}@example.com`;
    await own.call("/sign-up/email", { email, name, password: PASSWORD });
    await own.request(await link(email, "verify-email"));
    return { ...own, email, id: await own.signIn({ email, password: PASSWORD }) };
  }

  const moderator = await signUp("moderator");
  await dev.client.mutate("patch", { table: "authUser", id: moderator.id, fields: { role: "admin" } });
  return {
    dev,
    link,
    client,
    signUp,
    moderator,
    /** The token function of a page in this browser. */
    pageToken: (visitor) => sessionToken("", { fetch: (route) => visitor.request(route) }),
    /** Waits until a sign-in with `rememberMe: false` has checked its password. Returns what lets it go on. */
    pause: () => eventually(() => paused.shift() ?? assert.fail("no sign-in has paused")),
    async resetToken(email) {
      await browser(dev).call("/request-password-reset", { email });
      return new URL(await link(email, "reset-password")).pathname.split("/").at(-1);
    },
    /** Returns the id of the membership. */
    async join(owner, user, organizationId, role = "member") {
      const invitation = await owner.call("/organization/invite-member", { email: user.email, role, organizationId });
      return (await user.call("/organization/accept-invitation", { invitationId: invitation.id })).member.id;
    },
  };
}
