import { mutation } from "@flower/sdk";
import { customAlphabet, nanoid } from "nanoid";

export const run = mutation({ args: {} }, () => {
  const ids = new Set(Array.from({ length: 50 }, () => nanoid()));
  return [ids.size, nanoid().length, /^[abc]{9}$/.test(customAlphabet("abc", 9)())];
});
