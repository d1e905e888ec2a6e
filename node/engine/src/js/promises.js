// Tells promises.rs when code waits for a promise. `await` has no hook, but it reads the promise's
// constructor first.
(/** @type {() => void} */ awaited) => {
  const real = Promise;
  Object.defineProperty(real.prototype, "constructor", {
    get() {
      awaited();
      return real;
    },
    set(value) {
      if (this === real.prototype) throw new TypeError("constructor is built in and cannot be modified");
      Object.defineProperty(this, "constructor", { value, writable: true, enumerable: true, configurable: true });
    },
    configurable: false,
  });
};
