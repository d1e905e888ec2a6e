import { mutation } from "@flower/sdk";
import slugify from "slugify";

export const run = mutation({ args: {} }, () => {
  return slugify("Crème brûlée & Чай", { lower: true });
});
