// Runs the application in the repository's README.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { project, start } from "./project.mjs";

const README = readFileSync(new URL("../../../README.md", import.meta.url), "utf8");

test("one signed-in user sees the message of another", async (t) => {
  const { path } = project(t, { "app.js": README.match(/```js\n(.*?)```/s)[1] }, { packages: false });
  const app = await start(path("app.js"));
  t.after(app.stop);
  const room = { room: "lobby" };
  const delivered = new Promise((resolve, onError) => {
    app.as({ sub: "grace" }).watch("latest", room, (messages) => messages.length > 0 && resolve(messages), { onError });
  });

  await app.as({ sub: "ada" }).mutate("send", { ...room, text: "Hello" });
  assert.deepEqual((await delivered).map(({ text }) => text), ["Hello"]);
});
