import { mutation } from "@flower/sdk";
import { marked } from "marked";

export const run = mutation({ args: {} }, () => {
  return marked.parse("# Tea\n\n- *green* & **black**\n  - [shop](https://example.com/é)\n\n| a | b |\n|-|-|\n| 1 | `2` |");
});
