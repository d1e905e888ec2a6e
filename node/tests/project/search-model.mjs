// A naive search over rows of lower-case words, and seeded data for it.

const WEIGHTS = { title: 3, body: 1, tags: 2 };
/** Many of these are prefixes of others. */
const WORDS = ["a", "an", "and", "ant", "anti", "be", "bee", "beer", "been", "cat", "cats", "do", "dog", "door", "eel", "fox", "gnu", "hen"];

/**
 * Returns a generator of integers below its argument.
 * @param {number} seed
 */
export function seeded(seed) {
  let state = seed;
  return (below) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * below);
  };
}

/** @typedef {ReturnType<typeof seeded>} Random */

/** @type {(random: Random, count: number) => string[]} */
const words = (random, count) => Array.from({ length: count }, () => WORDS[random(random(WORDS.length) + 1)]);

/** @param {Random} random */
export const randomRow = (random) => ({
  project: ["one", "two"][random(2)],
  status: ["open", "closed"][random(2)],
  title: words(random, random(5)).join(" "),
  ...(random(4) > 0 && { body: words(random, random(40)).join(" ") }),
  tags: words(random, random(3)),
});

/** @param {Random} random */
export function randomSearch(random) {
  const chosen = Array.from({ length: 1 + random(3) }, () => WORDS[random(WORDS.length)]).join(" ");
  const text = [chosen, `${chosen} `, chosen.slice(0, -1) || chosen][random(3)];
  const { project, status, tags } = randomRow(random);
  return { text, where: { project, ...[{}, {}, { status }, { tags: tags[0] ?? "a" }, { body: null }][random(5)] } };
}

/** BM25 without corpus statistics, with the rounding of the index. */
function weights(row) {
  const all = new Map();
  for (const [field, weight] of Object.entries(WEIGHTS)) {
    const terms = [row[field] ?? []].flat().join(" ").split(" ").filter(Boolean);
    const length = 2 ** Math.ceil(Math.log2(terms.length)) / 32;
    for (const term of new Set(terms)) {
      const count = terms.filter((other) => other === term).length;
      const saturation = count / (count + 1.2 * (0.25 + 0.75 * length));
      all.set(term, (all.get(term) ?? 0) + Math.ceil(weight * saturation * 256));
    }
  }
  return all;
}

/**
 * The scores of the matching rows, by id.
 * @param {Map<string, Record<string, unknown>>} rows
 * @param {{ text: string, where: Record<string, unknown> }} search
 */
export function scores(rows, { text, where }) {
  const given = text.split(" ");
  const prefix = given.pop();
  const whole = new Set(given);
  const found = new Map();
  for (const [id, row] of rows) {
    if (!Object.entries(where).every(([field, value]) => [row[field] ?? null].flat().includes(value))) continue;
    const terms = weights(row);
    const parts = [...whole].map((word) => 2 * terms.get(word));
    if (prefix && !whole.has(prefix)) {
      const first = [...terms.keys()].sort().find((term) => term.startsWith(prefix));
      parts.push((first === prefix ? 2 : 1) * terms.get(first));
    }
    const score = parts.reduce((sum, part) => sum + part);
    if (!Number.isNaN(score)) found.set(id, score);
  }
  return found;
}

/**
 * The BM25 scores of the rows with any of the words, by id.
 * @param {Map<string, Record<string, unknown>>} rows
 * @param {{ text: string, where: Record<string, unknown> }} search
 */
export function scoresOfAny(rows, { text, where }) {
  const given = text.split(" ");
  const prefix = given.pop();
  const words = [...new Set(given)].map((word) => `${word} `);
  if (prefix && !given.includes(prefix)) words.push(prefix);
  const matches = words.map((word) => scores(rows, { text: word, where: { project: where.project } }));
  const total = new Set(matches.flatMap((match) => [...match.keys()])).size;
  const found = new Map();
  for (const [at, word] of words.entries()) {
    const idf = Math.ceil(Math.log1p((total - matches[at].size + 0.5) / (matches[at].size + 0.5)) * 65_536);
    for (const [id, score] of scores(rows, { text: word, where })) found.set(id, (found.get(id) ?? 0) + idf * score);
  }
  return found;
}

/**
 * A cursor with a changed byte, or a missing or added one.
 * @param {string} cursor
 * @param {Random} random
 */
export function damaged(cursor, random) {
  const bytes = [...Buffer.from(cursor, "base64url")];
  bytes.splice(random(bytes.length), random(2), ...(random(4) > 0 ? [random(256)] : []));
  return Buffer.from(bytes).toString("base64url");
}
