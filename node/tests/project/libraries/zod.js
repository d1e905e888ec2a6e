import { mutation } from "@flower/sdk";
import * as z from "zod";

export const run = mutation({ args: {} }, () => {
  const schema = z.object({ site: z.url(), key: z.base64(), tags: z.array(z.string().min(2)).default([]) });
  return [schema.parse({ site: "https://example.com", key: "dGVh" }), schema.safeParse({ site: "x", key: "!", tags: ["a"] }).error.issues];
});
