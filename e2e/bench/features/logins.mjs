// An application with logins and organizations, and the tools that work on its bundle of 2 MB.
import { browser } from "../../../node/sdk/auth/testing.js";
import { ONCE, times, until } from "./bench.mjs";

/** @import { Bench, Job, Json } from "./bench.mjs" */

const SINGLE = { ...ONCE, single: true };
const PASSWORD = "correct horse battery";

/** @type {(version: number, more?: string) => string} */
const application = (version, more = "") => `
  import { flowerAuth } from "@flower/auth";
  import { migration, query, table } from "@flower/sdk";
  import { organization } from "better-auth/plugins/organization";
  import { fields } from "./rows.js";
  export const { auth, authRead, authWrite, authMail, authTenants } = flowerAuth({
    emailAndPassword: { enabled: true, requireEmailVerification: false },
    plugins: [organization({ organizationLimit: 1000 })],
    tenants: {},
  });
  const items = table("items", fields);
  export const version = query(() => ${version});
  ${more}`;

/** @param {Bench} bench */
export async function logins(bench) {
  bench.use(bench.write("logins.js", application(0)), { env: { FLOWER_CLIENT_ADDRESS_HEADER: "X-Forwarded-For" } });
  /** Each has an address of its own, because those are limited. */
  function visitor() {
    const number = bench.unique();
    return browser(/** @type {Json} */ (bench), { headers: { "x-forwarded-for": `10.0.${number >> 8}.${number & 255}` } });
  }
  async function signUp() {
    const [user, email] = [visitor(), `u${bench.unique()}@example.com`];
    await user.call("/sign-up/email", { email, password: PASSWORD, name: "Ann" });
    return { user, email };
  }
  /** @type {(run: (member: Awaited<ReturnType<typeof signUp>>) => Promise<unknown>) => () => Promise<Job>} */
  const signedIn = (run) => async () => {
    const member = await signUp();
    return () => run(member);
  };
  const each = { single: true };

  await bench.time("/get-session", "call", 1, signedIn(({ user }) => user.call("/get-session")), each);
  await bench.time("/token", "call", 1, signedIn(({ user }) => user.call("/token")), each);
  await bench.time("sign-up", "user", 1, () => signUp, each);
  await bench.time("sign-in", "call", 1, signedIn(({ email }) => visitor().signIn({ email, password: PASSWORD })), each);
  await bench.time("a new organization", "tenant", 1, signedIn(({ user }) => user.call("/organization/create", { name: "Acme", slug: `a${bench.unique()}` })), each);
}

/** @param {Bench} bench */
export async function tools(bench) {
  const start = () => bench.start(bench.write("logins.js", application(0)));
  const edited = (more = "") => bench.write("edited.js", application(bench.unique(), more));
  const deploy = () => bench.cli("deploy", edited());
  /** @type {(prepare: () => Promise<unknown>, job: Job) => () => Promise<Job>} */
  const after = (prepare, job) => () => prepare().then(() => job);
  /** @type {(job: Job) => (n: number) => Promise<Job>} */
  const amongTenants = (job) => (n) => after(() => start().then(() => times(n, () => bench.tenant())), job)();
  const deployed = () => start().then(deploy);
  function reload() {
    const version = bench.unique();
    bench.write("logins.js", application(version));
    return until(async () => (await bench.fetch("/v1/p/_/q/version")) === String(version));
  }

  await bench.time("flower check", "run", 1, after(start, () => bench.cli("check", edited())), SINGLE);
  await bench.time("flower deploy", "run", 1, after(start, deploy), SINGLE);
  await bench.time("the first query after it", "call", 1, after(deployed, () => bench.fetch("/v1/p/_/q/version")), SINGLE);
  await bench.time("the first login route after it", "call", 1, after(deployed, () => bench.fetch("/api/auth/ok")), SINGLE);
  await bench.time("flower deploy with empty tenants", "tenant", 10, amongTenants(deploy), ONCE);
  const dryRun = () => bench.cli("migrations", "--dry-run", edited('migration("raise", items, ({ cents }) => ({ cents: cents + 1 }));'));
  await bench.time("a dry run with empty tenants", "tenant", 2, amongTenants(dryRun), ONCE);
  await bench.time("a reload of flower dev", "save", 1, after(start, reload), SINGLE);
}
