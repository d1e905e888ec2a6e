// The application of the memory test. `bundle.mjs` appends a library to it.
import { action, files, mutation, query, t, table } from "@flower/sdk";

table("marks", { name: t.text(), note: t.text().optional() });
table("documents", { folder: t.int(), body: t.text(250_000) }, { indexes: { byFolder: ["folder"] } });
table("items", { place: t.int(), text: t.text() }, { indexes: { byPlace: ["place"] } });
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

export const load = mutation({ args: { rows: t.int(), body: t.text() } }, (tx, { rows, body }) => {
  for (let row = 0; row < rows; row++) tx.documents.insert({ folder: 10 + Math.floor(tx.random() * 2 ** 50), body });
  return tx.marks.insert({ name: "loaded" });
});

export const addItems = mutation({ args: { from: t.int(), count: t.int() } }, (tx, { from, count }) => {
  for (let place = from; place < from + count; place++) tx.items.insert({ place, text: `item ${place} `.padEnd(60, ".") });
});

export const editItem = mutation({ args: { place: t.int(), text: t.text() } }, (tx, { place, text }) => {
  const item = tx.items.byPlace.range({ place }).first();
  if (item) tx.items.patch(item.id, { text });
});

// The lists overlap, so that few rows give each reader a read set of its own.
export const items = query({ args: { from: t.int() } }, (db, { from }) => db.items.byPlace.range({ place: { gte: from, lt: from + 50 } }).all());

export const ping = action(() => "pong");

export const relay = action({ args: { url: t.text(), waitMs: t.int() } }, async (_ctx, { url, waitMs }) => {
  const held = await (await fetch(`${url}/large`)).arrayBuffer();
  await fetch(`${url}/wait/${waitMs}`);
  return held.byteLength;
});

export const argon2 = action((ctx) => ctx.hashPassword("a password"));

// The format is better-auth's. A wrong password takes as much memory as the right one.
export const scrypt = action((ctx) => ctx.verifyPassword("a password", `${"0".repeat(32)}:${"0".repeat(128)}`));
