import { mutation } from "@flower/sdk";
import semver from "semver";

export const run = mutation({ args: {} }, () => {
  return [semver.maxSatisfying(["1.2.3", "1.10.0", "2.0.0"], "^1.2"), semver.inc("1.2.3", "preminor", "rc")];
});
