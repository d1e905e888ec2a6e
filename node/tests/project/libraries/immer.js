import { mutation } from "@flower/sdk";
import { enablePatches, produceWithPatches } from "immer";

enablePatches();

export const run = mutation({ args: {} }, () => {
  const before = { tags: ["c", "a", "b"], author: { name: "Ada", age: 36 } };
  const after = produceWithPatches(before, (draft) => {
    draft.tags.sort().splice(1, 1, "x", "y");
    delete draft.author.age;
  });
  return [before, after];
});
