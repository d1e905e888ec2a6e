// The test helper keeps the application's types.
import { action, t } from "@flower/sdk";
import { start } from "@flower/sdk/testing";

const send = action({ args: { to: t.text() } }, async (_, { to }) => to.length);
const app = await start<{ send: typeof send }>("app.ts", {
  variables: { KEY: "k" },
  fetch: async (request) => (request.method === "GET" ? Response.json(await request.text()) : undefined),
});

export const length: number = await (await app.createPartition("acme")).action("send", { to: "a" });
const headers = { authorization: `Bearer ${await app.token({ sub: "ann" })}` };
export const status: number = (await app.endpoint("hook", { partition: "acme", method: "POST", headers })).status;
app.setVariables({ KEY: undefined });
// @ts-expect-error: values are strings.
app.setVariables({ KEY: 1 });
// @ts-expect-error: a mock returns a Response.
app.mockFetch(() => "ok");
