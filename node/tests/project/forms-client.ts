// Each form that the client's types allow for a parameter.
import { connect } from "@flower/sdk/client/client.js";
import type * as app from "./app";

const _ = undefined;

export async function run(url: string) {
  const db = connect<typeof app>([url], { token: _, fetch: _, groupUrl: _, ordered: _ });
  const options = { timeoutMs: _, signal: _ };
  for (const read of [_, "local", "session", "fresh", { bounded: 1_000 }] as const) await db.query("read", _, { ...options, read });
  const edited = await db.mutate("edit", { changes: [{ at: new Date(3), note: null, n: null, title: _ }] }, { ...options, key: _, optimistic: { read: _ } });
  await db.action("editLater", _, options);
  await new Promise((resolve) => db.watch("read", {}, resolve, { onError: _ }));
  const id = await db.upload("photos", new Uint8Array([1, 2]), { ...options, name: _, type: _, fields: _, key: _, onProgress: _ });
  for (const range of [_, {}, { start: _, end: 1 }, { start: 1, end: _ }]) await (await db.download("photos", id, { ...options, range, onProgress: _ })).text();
  await db.fileUrl("photos", id, { ...options, expiresInMs: _, download: _ });
  db.close();
  return edited;
}
