// A mock of the service that the tracker notifies.
import assert from "node:assert/strict";
import { json } from "node:stream/consumers";
import { eventually } from "../support.mjs";
import { listen } from "./listen.mjs";

/** The first request with this title gets an error that repeats its token. */
export const FLAKY = "Fails once";

/** `about(title)` lists the requests for an issue, and `received(title, count)` first waits for them. */
export async function startChat(t, host = "127.0.0.1") {
  const requests = [];
  const about = (title) => requests.filter((request) => request.title === title);
  const url = await listen(t, host, async (request, response) => {
    const { authorization, "idempotency-key": key } = request.headers;
    const body = await json(request);
    const fails = body.title === FLAKY && about(FLAKY).length === 0;
    requests.push({ ...body, authorization, key });
    response.writeHead(fails ? 503 : 200).end(fails ? `cannot check ${authorization}` : "");
  });
  async function received(title, count = 1) {
    await eventually(() => assert.ok(about(title).length >= count, `too few notifications of "${title}"`));
    return about(title);
  }
  return { url: `${url}/messages`, about, received };
}
