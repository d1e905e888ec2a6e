import { mutation } from "@flower/sdk";
import { gunzipSync, gzipSync, strFromU8, strToU8 } from "fflate";

export const run = mutation({ args: {} }, () => {
  const packed = gzipSync(strToU8("café 🌸 ".repeat(200)), { mtime: 0 });
  return [[...packed], strFromU8(gunzipSync(packed))];
});
