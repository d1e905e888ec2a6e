import { files, mutation, query, t, table } from "@flower/sdk";

const notes = table("notes", { readers: t.list(t.text()), cover: t.id("photos", { onDelete: "clear" }).optional() });
const mayRead = (caller, file, db) => db.notes.get(file.note)?.readers.includes(caller.id);

files("attachments", {
  maxBytes: 12 << 20,
  fields: { note: t.id(notes, { onDelete: "cascade" }) },
  upload: mayRead,
  read: mayRead,
});
files("photos", { maxBytes: 1000, types: ["image/*", "application/pdf"], upload: "users", read: "anyone" });
files("blobs", { maxBytes: 2 ** 31 });
files("drafts", { maxBytes: 100, fields: { until: t.time() }, expires: "until", upload: "anyone" });

export const list = query((db, { kind }) => db[kind].all());
export const write = mutation((tx, { kind, method, args }) => tx[kind][method](...args) ?? null);
