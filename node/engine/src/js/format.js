// Returns the functions that turn values and errors into text for the log.
() => {
  /** Errors beyond this many, such as further causes, get one line. */
  const MAX_ERRORS = 16;
  const STANDARD_FIELDS = ["name", "message", "stack", "cause", "errors"];

  /** @typedef {Set<unknown>} Seen The errors that a message has shown in full. */

  /**
   * Replaces an object that JSON would turn into {}.
   * @param {object} value
   * @param {Seen} seen
   * @returns {unknown}
   */
  function visible(value, seen) {
    if (value instanceof Error) return errorText(value, seen);
    if (value instanceof Set) return { Set: [...value] };
    if (value instanceof Map) return { Map: [...value] };
    if (value instanceof Promise || value instanceof RegExp) return String(value);
    const { Headers, Request, Response, URLSearchParams } = globalThis;
    if (Headers && value instanceof Headers) return { Headers: Object.fromEntries(/** @type {Headers & Iterable<string[]>} */ (value)) };
    if (URLSearchParams && value instanceof URLSearchParams) return { URLSearchParams: String(value) };
    if (Request && value instanceof Request) return { Request: { method: value.method, url: value.url } };
    if (Response && value instanceof Response) return { Response: { status: value.status, url: value.url } };
    return value;
  }

  /** @type {(value: unknown, seen: Seen) => string} */
  function json(value, seen) {
    /** @type {{ original: object, shown: unknown }[]} */
    const ancestors = [];
    /** @type {(this: unknown, key: string, value: unknown) => unknown} */
    function replacer(_, original) {
      if (typeof original === "bigint" || (typeof original === "number" && !Number.isFinite(original))) return String(original);
      if (typeof original !== "object" || original === null) return original;
      while (ancestors.length > 0 && ancestors[ancestors.length - 1].shown !== this) ancestors.pop();
      if (ancestors.some((ancestor) => ancestor.original === original)) return "(circular)";
      const shown = visible(original, seen);
      ancestors.push({ original, shown });
      return shown;
    }
    return JSON.stringify(value, replacer) ?? String(value);
  }

  /** @type {(error: Error, seen: Seen) => string} */
  function errorText(error, seen) {
    const summary = `${error.name}: ${error.message}`;
    if (seen.has(error) || seen.size >= MAX_ERRORS) return summary;
    seen.add(error);
    const fields = Object.entries(error).filter(([name]) => !STANDARD_FIELDS.includes(name));
    const extra = fields.length > 0 ? ` ${json(Object.fromEntries(fields), seen)}` : "";
    return `${summary}${extra}\n${trace(error, seen)}`.trimEnd();
  }

  /**
   * The stack of an error, followed by its causes.
   * @param {{ stack?: unknown, cause?: unknown, errors?: unknown }} error
   * @param {Seen} seen
   */
  function trace(error, seen = new Set([error])) {
    const { stack, cause, errors } = error;
    const causes = [...(Array.isArray(errors) ? errors.slice(0, MAX_ERRORS) : []), ...(cause === undefined ? [] : [cause])];
    const lines = [String(stack ?? "").trimEnd(), ...causes.map((one) => `Caused by: ${show(one, seen)}`)];
    return lines.filter((line) => line !== "").join("\n");
  }

  /**
   * @param {unknown} value
   * @param {Seen} seen
   * @returns {string}
   */
  function show(value, seen = new Set()) {
    if (typeof value === "string" || typeof value === "number") return `${value}`;
    try {
      return value instanceof Error ? errorText(value, seen) : json(value, seen);
    } catch {
      return "(cannot be shown)";
    }
  }

  return { show, trace };
};
