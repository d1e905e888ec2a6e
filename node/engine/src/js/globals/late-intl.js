// Withholds `Intl`, or its newer parts, until the bundle has loaded; see `Globals::with_less_intl`.

(/** @type {import("./tools").Tools} */ { hide, native }) => {
  /** @type {[object, string[]]} */
  const [owner, names] = native.withholdsAllIntl ? [globalThis, ["Intl"]] : [Intl, ["Collator", "NumberFormat"]];
  for (const name of names) {
    const value = Reflect.get(owner, name);
    Reflect.deleteProperty(owner, name);
    // The first jobs run after the bundle's top level, which may have brought its own.
    Promise.resolve().then(() => name in owner || !Object.isExtensible(owner) || hide(owner, name, value));
  }
};
