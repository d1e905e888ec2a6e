// Finds the exported objects that hold functions which cannot be called, as `export * as issues` makes
// them. Returns the name of each, with that of one such function.
(/** @type {Record<string, unknown>} */ namespace) => {
  const KINDS = ["query", "mutation", "action", "endpoint", "queue"];
  const exported = new Set(Object.values(namespace));
  const kindOf = (/** @type {unknown} */ value) => Object(value)[Symbol.for("flower.kind")];
  return Object.entries(namespace).flatMap(([name, group]) => {
    try {
      if (typeof group !== "object" || Array.isArray(group) || kindOf(group)) return [];
      const hidden = Object.entries(group ?? {}).find(([, value]) => KINDS.includes(kindOf(value)) && !exported.has(value));
      return hidden ? [[name, hidden[0]].map((text) => text.slice(0, 64).toWellFormed())] : [];
    } catch {
      // A getter of some other object has thrown.
      return [];
    }
  });
};
