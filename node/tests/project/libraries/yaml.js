import { mutation } from "@flower/sdk";
import { parse, stringify } from "yaml";

export const run = mutation({ args: {} }, () => {
  const value = parse("base: &b { n: 0x10, list: [1, two] }\ncopy: *b\ntext: |\n  one\n  two\n");
  return [value, stringify(value)];
});
