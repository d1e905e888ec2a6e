// Lets subclasses and instances of built-in classes assign their own methods, although the
// prototypes are frozen. That slows each use of a method, so overrides.rs says which may need it.

(/** @type {import("./tools").Tools} */ { heritable, native }) => {
  const [classes, methods] = native.overridden();
  for (const type of [Date, Map, Set, WeakMap, WeakSet, Promise, Array, RegExp]) {
    if (classes.includes(type.name)) {
      for (const key of Reflect.ownKeys(type.prototype)) if (key !== "length") heritable(type.prototype, key);
      for (const key of Reflect.ownKeys(type)) if (key !== "length" && key !== "name") heritable(type, key);
    } else if (type !== Array && type !== RegExp) {
      for (const key of methods) heritable(type.prototype, key);
    }
  }
};
