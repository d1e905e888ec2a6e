// The application of the memory test. `bundle.mjs` appends a library to it.
import { action, files, mutation, query, t, table } from "@flower/sdk";

table("marks", { name: t.text(), note: t.text().optional() });
table("documents", { folder: t.int(), body: t.text(250_000) }, { indexes: { byFolder: ["folder"] } });
files("attachments", { maxBytes: 100_000_000 });

export const mark = mutation({ args: { name: t.text() } }, (tx, { name }) => tx.marks.insert({ name }));

export const getMark = query({ args: { id: t.id("marks") } }, (db, { id }) => db.marks.get(id));

export const save = mutation({ args: { folder: t.int(), body: t.text(1_000_000), copies: t.int() } }, (tx, { folder, body, copies }) => {
  for (let copy = 0; copy < copies; copy++) tx.documents.insert({ folder, body: body.slice(copy, copy + 50_000) });
  return tx.marks.insert({ name: "saved" });
});

// Each reader gets a result of its own, which the node cannot share.
export const list = query({ args: { folder: t.int(), reader: t.int() } }, (db, { folder, reader }) => ({
  reader,
  documents: db.documents.byFolder.range({ folder }).all(),
}));

export const ping = action(() => "pong");

export const relay = action({ args: { url: t.text(), waitMs: t.int() } }, async (_ctx, { url, waitMs }) => {
  const held = await (await fetch(`${url}/large`)).arrayBuffer();
  await fetch(`${url}/wait/${waitMs}`);
  return held.byteLength;
});

export const argon2 = action((ctx) => ctx.hashPassword("a password"));

// The format is better-auth's. A wrong password takes as much memory as the right one.
export const scrypt = action((ctx) => ctx.verifyPassword("a password", `${"0".repeat(32)}:${"0".repeat(128)}`));
