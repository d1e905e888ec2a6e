// Files: their declaration, their rows, and the client's methods.
import { connect } from "@flower/client";
import { endpoint, files, mutation, query, t, table } from "@flower/sdk";

const posts = table("posts", { author: t.text(), cover: t.id("photos", { onDelete: "clear" }).optional() });
const photos = files("photos", {
  maxBytes: 1 << 20,
  types: ["image/*"],
  fields: { post: t.id(posts, { onDelete: "cascade" }) },
  indexes: { byPost: ["post"], byOwner: { on: ["owner"], sum: ["size"] } },
  upload: (caller, photo, db) => db.posts.get(photo.post)?.author === caller.id && photo.size > 0,
  read: (caller, photo, db) => photo.owner === caller.id || db.photos.byOwner.range({ owner: caller.id }).count() > 0,
});
const avatars = files("avatars", { maxBytes: 1024, upload: "users", read: "anyone" });

declare module "@flower/sdk" {
  interface Schema {
    tables: [typeof posts, typeof photos, typeof avatars];
  }
}

// @ts-expect-error: a size limit is required.
files("unlimited", {});
// @ts-expect-error: the hash is not known before the bytes are read.
files("hashed", { maxBytes: 1, upload: (_, file) => file.sha256 === "" });
// @ts-expect-error: there is no such table.
files("ruled", { maxBytes: 1, read: (_, file, db) => db.missing.get(file.id) !== null });
// @ts-expect-error: there is no such field.
files("indexed", { maxBytes: 1, indexes: { byPost: ["post"] } });

export const list = query({ args: { post: t.id(posts) } }, (db, { post }) =>
  db.photos.byPost.range({ post }).all().map(({ name, size }) => name.repeat(size)),
);

export const rename = mutation({ args: { id: t.id(photos) } }, (tx, { id }) => {
  tx.photos.patch(id, { name: "new.png" });
  tx.posts.insert({ author: "ada", cover: id });
  // @ts-expect-error: the size cannot change.
  tx.photos.patch(id, { size: 1 });
  // @ts-expect-error: only an upload creates a file.
  tx.avatars.insert({ name: "a" });
  return tx.photos.delete(id);
});

export const relay = endpoint(async (ctx, request) => {
  const id = await ctx.writeFile(photos, request, { name: "a.png", fields: { post: "1", owner: "ada" } });
  await ctx.writeFile(avatars, new Blob([(await ctx.fileUrl(photos, id)) ?? ""]));
  // @ts-expect-error: there is no such field.
  await ctx.writeFile(photos, "", { fields: { post: "1", page: 1 } });
  // @ts-expect-error: a plain table has no files.
  await ctx.readFile(posts, id);
  return (await ctx.readFile(photos, id, { range: request.headers.get("range") })) ?? new Response(null, { status: 404 });
});

export async function page(file: File) {
  const db = connect<{ rename: typeof rename }>("http://127.0.0.1:7700");
  const id = await db.upload("photos", file, { fields: { post: "1" }, onProgress: ({ loaded, total = 1 }) => loaded / total });
  await db.mutate("rename", { id });
  // @ts-expect-error: an object has no bytes.
  await db.upload("photos", { name: "a" });
  const start: Blob = await (await db.download("photos", id, { range: { end: 100 } })).blob();
  return [start, new URL(await db.fileUrl("photos", id, { download: true }))];
}
