import { mutation } from "@flower/sdk";
import * as v from "valibot";

export const run = mutation({ args: {} }, () => {
  const schema = v.object({ site: v.pipe(v.string(), v.url()), name: v.pipe(v.string(), v.maxBytes(4)) });
  const inputs = [{ site: "https://example.com", name: "tea" }, { site: "nope", name: "café" }];
  return inputs.map((input) => v.safeParse(schema, input).issues?.map(({ message }) => message));
});
