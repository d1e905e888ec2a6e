// Generates promises that settle side by side, so that their order shows.
import { between, many, oneOf, pick, word } from "./random.mjs";

export const declarations = "const drain = async () => { for (let n = 0; n < 60; n++) await 0; };";

function promise(depth) {
  const n = between(0, 99);
  if (depth === 0) return pick([`Promise.resolve(${n})`, `Promise.resolve(${n})`, `Promise.reject(${n})`, `(async () => log(${n}))()`]);
  const inner = () => promise(between(0, depth - 1));
  const result = () => oneOf(inner, () => n, () => `({ then: (resolve) => resolve(log(${n})) })`);
  return oneOf(
    () => `${inner()}.${word("then catch finally")}((value) => (log(value), ${result()}))`,
    () => `Promise.${word("all race any allSettled")}([${many(1, 3, result)}])`,
    () => `new Promise((resolve) => resolve(${result()}))`,
    () => `(async () => { try { log(await ${result()}); return ${result()}; } finally { log(${n}); } })()`,
    () => `(async function* () { ${word("yield return")} ${result()}; })().next()`,
    () => `(async function* () { yield* [${result()}]; })().next()`,
  );
}

export const statement = () => `${many(1, 3, () => `${promise(between(1, 3))}.then(log, (thrown) => log({ thrown }));`).join(" ")} await drain();`;
