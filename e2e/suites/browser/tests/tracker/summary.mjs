// A mock of a model service, and the checks of the summaries that it streams.
import assert from "node:assert/strict";
import { once } from "node:events";
import { json } from "node:stream/consumers";
import { eventually } from "../support.mjs";
import { listen } from "./listen.mjs";
import { article, button, teams, tokenOf } from "./users.mjs";

const KEY = "model-key";
/** The model refuses an issue with this title. */
export const REFUSED = "Beyond the model";

/** `next()` waits for a request, whose response the test writes. */
export async function startModel(t, host = "127.0.0.1") {
  const requests = [];
  const url = await listen(t, host, async (request, response) => {
    const { messages } = await json(request);
    if (request.headers.authorization !== `Bearer ${KEY}`) return response.writeHead(401).end();
    if (messages.at(-1).content.startsWith(REFUSED)) return response.writeHead(400).end("the model's own words");
    response.writeHead(200, { "content-type": "text/event-stream" }).flushHeaders();
    const send = (choice) => response.write(`data: ${JSON.stringify({ choices: [choice] })}\n\n`);
    requests.push({
      question: messages.at(-1).content,
      response,
      say: (content) => send({ delta: { content } }),
      finish() {
        send({ delta: {}, finish_reason: "stop" });
        response.end("data: [DONE]\n\n");
      },
    });
  });
  const next = () => eventually(() => requests.shift() ?? assert.fail("the model has no request"));
  return { settings: { MODEL_URL: url, MODEL_KEY: KEY }, next };
}

export async function streamSummaries({ model, nodeUrls, flower }, { alice, carol }) {
  const [toggle, summary] = [button(article(alice, "Login fails"), "Summary"), alice.getByRole("region", { name: "Summary" })];
  async function begin() {
    await toggle.click();
    const request = await model.next();
    request.say("<b>Nobody");
    await summary.getByText("<b>Nobody").waitFor();
    return request;
  }
  const whole = await begin();
  assert.match(whole.question, /^Login fails\n/);
  whole.say(" can sign in.");
  whole.finish();
  await eventually(async () => assert.equal(await summary.getAttribute("aria-busy"), "false"));
  assert.equal(await summary.textContent(), "<b>Nobody can sign in.");
  await toggle.click();

  const left = await begin();
  await Promise.all([once(left.response, "close"), toggle.click()]);

  (await begin()).response.destroy();
  await summary.getByText("The summary is incomplete").waitFor();
  await toggle.click();

  // Every node relays it, whichever group has the team, and only to that team.
  for (const [page, team, other] of [[alice, teams.acme, carol], [carol, teams.globex, alice]]) {
    const [{ id }] = JSON.parse(await flower("query", "issues", `--partition=${team}`)).rows;
    const [token, foreign] = [await tokenOf(page), await tokenOf(other)];
    for (const node of await nodeUrls()) {
      const get = (token) => fetch(`${node}/teams/${team}/summary?issue=${id}`, { headers: { authorization: `Bearer ${token}` } });
      assert.equal((await get(foreign)).status, 401);
      const [response, request] = await Promise.all([get(token), model.next()]);
      const reader = response.body.getReader();
      request.say("é");
      assert.equal(`${Buffer.from((await reader.read()).value)}`, "é");
      request.finish();
      assert.ok((await reader.read()).done);
    }
  }
}
