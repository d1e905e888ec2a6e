// A mock of the service that sends the tracker's mails.
import assert from "node:assert/strict";
import { json } from "node:stream/consumers";
import { eventually } from "../support.mjs";
import { listen } from "./listen.mjs";

const TOKEN = "the-mail-token";

/** `link(to, subject)` waits for a mail whose subject starts with that word, and returns its link. `to(address)` lists mails. */
export async function startMail(t, host = "127.0.0.1") {
  const mails = [];
  const url = await listen(t, host, async (request, response) => {
    const isAllowed = request.headers.authorization === `Bearer ${TOKEN}`;
    if (isAllowed) mails.push(await json(request));
    response.writeHead(isAllowed ? 200 : 401).end();
  });
  const link = (to, subject) =>
    eventually(() => {
      const mail = mails.find((mail) => mail.to === to && mail.subject.startsWith(subject));
      assert.ok(mail, `no mail "${subject}" to ${to}`);
      return mail.text.match(/^http\S+/m)[0];
    });
  return { url: `${url}/send`, token: TOKEN, link, to: (address) => mails.filter(({ to }) => to === address) };
}
