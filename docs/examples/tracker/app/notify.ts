import { action, secret, t, variable } from "@flower/sdk";

const url = variable("NOTIFY_URL");
const token = secret("NOTIFY_TOKEN");

/** Tells another service about a new issue. Flower retries it if it throws. */
export const notify = action(
  { args: { issue: t.id("issues"), title: t.text(200) }, internal: true, timeoutMs: 10_000 },
  (ctx, { issue, title }) =>
    ctx.step("notify", async () => {
      const response = await fetch(url.get(ctx), {
        method: "POST",
        headers: {
          authorization: `Bearer ${token.get(ctx)}`,
          "content-type": "application/json",
          "idempotency-key": ctx.job?.idempotencyKey ?? crypto.randomUUID(),
        },
        body: JSON.stringify({ team: ctx.partition, issue, title }),
      });
      if (!response.ok) throw new Error(`the notification got status ${response.status}: ${await response.text()}`);
    }),
);
