import { mutation } from "@flower/sdk";
import * as Y from "yjs";

export const run = mutation({ args: {} }, () => {
  const [one, other] = [new Y.Doc(), new Y.Doc()];
  one.getText("body").insert(0, "hello");
  Y.applyUpdate(other, Y.encodeStateAsUpdate(one));
  other.getText("body").insert(5, " world");
  return other.getText("body").toString();
});
