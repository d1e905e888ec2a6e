// Bundles that stand in for an application with a large library.

import { readFileSync } from "node:fs";

const APP = readFileSync(new URL("app.js", import.meta.url), "utf8");

/**
 * A bundle whose heap is about 10 MiB once loaded, or 3 MiB for the small profile.
 * @param {number} version @param {boolean} small
 */
export function createBundle(version, small) {
  const factories = Array.from(
    { length: small ? 200 : 1000 },
    (_, index) => `(id) => ({ id, help: String(id).padEnd(800, "rule ${version}.${index} "), check: (value) => value.field${index} === id })`,
  );
  return `${APP}\nglobalThis.library = [${factories.join(",\n")}].map((create) => Array.from({ length: 7 }, (_, id) => create(id)));\n`;
}
