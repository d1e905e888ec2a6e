// The union of the paths of several releases, with one line for each macro and path.

/** Names that a line or a variant must have, and whether it may have more. */
class Names {
  /** The names, each with its fields if it is a variant that has any. @type {Map<string, Names | undefined>} */
  names = new Map();
  open = true;

  /**
   * Adds the parts of a pattern. If any release's pattern is closed, so is the union.
   * @param {string[]} parts
   * @param {string} rest The part that stands for all others.
   */
  add(parts, rest) {
    this.open &&= parts.includes(rest);
    for (const part of parts.filter((part) => part !== rest)) {
      const [, name, fields] = /^(.*?)(?: \{(.*)\})?$/.exec(part) ?? [];
      let inner = this.names.get(name);
      if (fields !== undefined) {
        inner ??= new Names();
        inner.add(split(fields, ","), "..");
      }
      this.names.set(name, inner);
    }
  }

  /**
   * @param {string} rest
   * @returns {string[]}
   */
  parts(rest) {
    const parts = Array.from(this.names, ([name, fields]) => (fields ? `${name} {${fields.parts("..").join(", ")}}` : name));
    return this.open ? [...parts, rest] : parts;
  }
}

const HEADER = "// The public paths of all releases, written by generate.mjs. Never remove a name.";
/** The comment of a line that stays open, although a release's pattern is closed. */
const GROWS = "A format that grows.";
/** The syntax of each macro, in the order of the lines of a path. @type {Record<string, { separator: string, rest: string }>} */
const MACROS = {
  items: { separator: " ", rest: "" },
  fields: { separator: ", ", rest: ".." },
  variants: { separator: " | ", rest: "_" },
  members: { separator: " ", rest: "" },
};

/**
 * @param {string} text
 * @param {string} separator
 */
function split(text, separator) {
  const parts = text.split(separator).map((part) => part.trim());
  return parts.filter(Boolean);
}

export class List {
  /** @type {Map<string, { macro: string, path: string, names: Names, comment?: string }>} */
  #lines = new Map();

  /** Adds one call of a macro. @param {string} text */
  add(text) {
    const [, macro, path, body, comment] = /^(\w+)!\((\S+) \{(.*)\}\);(?: \/\/ (.*))?$/.exec(text) ?? [];
    if (!Object.hasOwn(MACROS, macro)) throw new Error(`not a call of a macro in src/lib.rs: ${text}`);
    const key = `${path} ${Object.keys(MACROS).indexOf(macro)}`;
    const line = this.#lines.get(key) ?? { macro, path, names: new Names() };
    this.#lines.set(key, line);
    const { separator, rest } = MACROS[macro];
    const parts = split(body, separator);
    if (comment === GROWS) line.names.open = true;
    if (line.comment === GROWS) parts.push(rest);
    else line.comment = comment ?? line.comment;
    line.names.add(parts, rest);
  }

  /** Adds the lines of a list. @param {string} text */
  addAll(text) {
    for (const line of split(text, "\n")) if (!line.startsWith("//")) this.add(line);
  }

  toString() {
    const sorted = [...this.#lines].sort(([a], [b]) => (a < b ? -1 : 1));
    const lines = sorted.map(([, { macro, path, names, comment }]) => {
      const { separator, rest } = MACROS[macro];
      const parts = rest ? names.parts(rest) : names.parts(rest).sort();
      // A comment says why a line is open.
      return `${macro}!(${path} { ${parts.join(separator)} });${comment && names.open ? ` // ${comment}` : ""}`;
    });
    return `${[HEADER, ...lines].join("\n")}\n`;
  }
}
