// The seeded choices of the generators.

let state = 0;

export function reseed(seed) {
  state = Math.imul(seed % 2 ** 32, 0x9e3779b1) ^ Math.floor(seed / 2 ** 32);
}

/** Mulberry32. */
export function random() {
  state = (state + 0x6d2b79f5) | 0;
  let mixed = Math.imul(state ^ (state >>> 15), state | 1);
  mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
  return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
}

/** Both bounds are included. */
export const between = (low, high) => low + Math.floor(random() * (high - low + 1));
export const chance = (share) => random() < share;
export const pick = (values) => values[between(0, values.length - 1)];
/** One of the items in a text, which are separated by spaces. */
export const word = (text) => pick(text.split(" "));
/** The result of one of the functions. */
export const oneOf = (...makers) => pick(makers)();
export const many = (least, most, make) => Array.from({ length: between(least, most) }, (_, at) => make(at));
export const maybe = (text, share = 0.5) => (chance(share) ? text : "");
