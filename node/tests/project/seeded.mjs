// Random choices that depend only on FLOWER_TEST_SEED. Import it before project.mjs, which clears that variable.
let seed = Number(process.env.FLOWER_TEST_SEED ?? 1);

export function random() {
  seed = (seed * 48_271) % 2_147_483_647;
  return seed / 2_147_483_647;
}

export const pick = (values) => values[Math.floor(random() * values.length)];

/** An object with about this share of the names, each with one of its values. */
export const some = (share, choices) =>
  Object.fromEntries(Object.entries(choices).filter(() => random() < share).map(([name, values]) => [name, pick(values)]));
