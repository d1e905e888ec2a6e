// The hook of the guide, over a client whose watches are made up here, in as much of React as it
// needs: a component that renders when it is told to.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

const guide = readFileSync(new URL("../../../docs/guide/watches.md", import.meta.url), "utf8");
const blocks = [...guide.matchAll(/^```js\n(.*?)^```/gms)].map(([, code]) => code);
const hook = blocks.find((code) => code.includes('from "react"'));
const code = hook.replace(/^import (.*) from "react";/m, "const $1 = react;").replace("export ", "");

let memo;
const store = {};
let renders = 0;
const react = {
  useMemo(make, deps) {
    const same = memo?.deps.every((dep, i) => Object.is(dep, deps[i]));
    if (!same) memo = { deps, value: make() };
    return memo.value;
  },
  useSyncExternalStore(subscribe, get) {
    if (store.subscribe !== subscribe) {
      store.stop?.();
      Object.assign(store, { subscribe, stop: subscribe(() => renders++) });
    }
    assert.ok(Object.is(get(), get()), "a snapshot is one value until it is told of another");
    return get();
  },
};
const watches = [];
const db = {
  watch(name, args, onValue) {
    const watch = { name, args, onValue, open: true };
    watches.push(watch);
    return () => (watch.open = false);
  },
};
const useQuery = new Function("react", "db", `${code}; return useQuery;`)(react, db);

assert.equal(useQuery("read", { key: "a" }), undefined);
watches[0].onValue([1]);
assert.deepEqual([useQuery("read", { key: "a" }), renders, watches.length], [[1], 1, 1]);
// Other arguments are another watch, and the one before it ends.
assert.equal(useQuery("read", { key: "b" }), undefined);
assert.deepEqual(watches.map(({ args, open }) => [args.key, open]), [["a", false], ["b", true]]);
watches[1].onValue([2]);
assert.deepEqual([useQuery("read", { key: "b" }), renders], [[2], 2]);
