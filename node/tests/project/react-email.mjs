// React Email, and what it and the passkey plugin need of the runtime.

import assert from "node:assert/strict";
import { test } from "node:test";
import { project, start } from "./project.mjs";

/** Runs in an action and in Node. */
async function exchange() {
  const { port1, port2 } = new MessageChannel();
  const message = { n: 0 };
  for (; message.n < 40; message.n++) port2.postMessage(message);
  const seen = [];
  await new Promise((resolve) => {
    port1.onmessage = ({ data }) => port1.postMessage(data.n);
    port2.addEventListener("message", (event) => {
      seen.push(event.data);
      if (event.data === 39) resolve(seen.push(event instanceof MessageEvent));
    });
    port2.start();
    queueMicrotask(() => seen.push("microtask"));
  });
  try {
    port1.postMessage(() => {});
  } catch ({ name }) {
    seen.push(name);
  }
  port1.close();
  return seen;
}

const APP = `
import { action, query } from "@flower/sdk";
import { render } from "@react-email/render";
import React from "react";

const Welcome = ({ name }) => <p style={{ fontSize: 14 }}>{"Hello " + name}</p>;
export const mail = action((ctx, { name, plainText }) => render(<Welcome name={name} />, { plainText }));
export const messages = action(${exchange});

const whileLoading = [Reflect.set(Reflect, "added", 1), Reflect.set(Reflect, "apply", 1), Reflect.deleteProperty(Reflect, "get")];
export const reflect = query(() => [...whileLoading, Object.isFrozen(Reflect)]);
`;

test("React Email", async (t) => {
  const app = await start(project(t, { "app.jsx": APP }).path("app.jsx"));
  t.after(app.stop);

  await t.test("renders HTML and plain text", async () => {
    assert.match(await app.client.action("mail", { name: "<Zoë>" }), /^<!DOCTYPE.*<p style="font-size:14px">Hello &lt;Zoë&gt;<\/p>/);
    assert.equal(await app.client.action("mail", { name: "Bob", plainText: true }), "Hello Bob");
  });

  await t.test("a MessageChannel delivers what Node's does", async () => {
    assert.deepEqual(await app.client.action("messages"), await exchange());
  });

  await t.test("a bundle can add to Reflect while it loads, and replace nothing", async () => {
    assert.deepEqual(await app.client.query("reflect"), [true, false, false, true]);
  });
});
