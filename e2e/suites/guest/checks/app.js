// The application of the cgroup v2 checks: folders of documents.
import { mutation, query, t, table } from "@flower/sdk";

table("documents", { folder: t.int(), body: t.text(250_000) }, { indexes: { byFolder: ["folder"] } });

export const fill = mutation({ args: { first: t.int(), folders: t.int(), documents: t.int(), body: t.text(250_000) } }, (tx, args) => {
  const { first, folders, documents, body } = args;
  for (let folder = first; folder < first + folders; folder++) {
    for (let index = 0; index < documents; index++) tx.documents.insert({ folder, body: body.slice(index) + body.slice(0, index) });
  }
});

// With a `reader` of its own, a call is not answered from the query cache.
const args = { folder: t.int(), reader: t.int() };

export const list = query({ args }, (db, { folder }) => db.documents.byFolder.range({ folder }).all());

export const measure = query({ args }, (db, { folder }) => {
  let length = 0;
  for (const { body } of db.documents.byFolder.range({ folder }).all()) length += body.length;
  return length;
});
