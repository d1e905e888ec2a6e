// Charges for QuickJS's atob and btoa.

(/** @type {import("./tools").Tools} */ { cost, replace }) => {
  for (const name of ["atob", "btoa"]) {
    replace(globalThis, name, (original) => (data) => {
      const text = `${data}`;
      cost(text.length);
      return original(text);
    });
  }
};
