// Hardens a fresh context before any code of an application runs: nothing ambient (clock,
// random numbers, code from text), intrinsics frozen, and the builtins that QuickJS does not
// interrupt bounded or charged, so that each runs for milliseconds and their sum is counted.
// `charge(n)` counts n elementary operations and throws once the call has used up its gas or
// its time. Operators and conversions (comparing long texts, multiplying or writing large
// BigInts) cannot be wrapped: the largest numbers take seconds for one, and the allocation
// after it ends the call; the node waits that long before it gives a worker up.
// `ambient(time)` notes that the call read its clock or a random number, and when its result may change.
// `extensions` are the scripts in globals/ that the bundle needs, and `native` their host functions.
// `format` comes from format.js, and `parseDate` from date-text.js.
(function (charge, log, ambient, extensions, native, format, parseDate) {
  "use strict";
  const { apply, construct, ownKeys } = Reflect;
  const { defineProperty, freeze, getOwnPropertyDescriptor, getPrototypeOf } = Object;
  const { isArray } = Array;
  const isView = globalThis.ArrayBuffer?.isView;
  const { floor, max, min, imul } = Math;
  const LONGEST_ARRAY = 1_000_000;
  const LONGEST_NORMALIZED = 20_000;
  const SMALL = 1_000;
  const WORK = 4_000_000;

  let debt = 0;
  function cost(n) {
    debt += n;
    if (debt >= 50_000) {
      const due = debt;
      debt = 0;
      charge(due);
    }
  }

  function hide(object, key, value) {
    defineProperty(object, key, { value, writable: true, enumerable: false, configurable: true });
  }

  function replace(object, key, make) {
    const original = getOwnPropertyDescriptor(object, key)?.value;
    if (typeof original !== "function") return;
    const wrapped = make(original);
    defineProperty(wrapped, "name", { value: original.name, configurable: true });
    defineProperty(wrapped, "length", { value: original.length, configurable: true });
    hide(object, key, wrapped);
  }

  // --- nothing ambient -------------------------------------------------------------------

  const gone = [
    "eval", "WeakRef", "FinalizationRegistry", "SharedArrayBuffer", "Atomics",
    "performance", "Performance", "queueMicrotask", "gc",
    "navigator", "setTimeout", "setInterval",
    // They catch what ends a script, once for each of their resources.
    "DisposableStack", "AsyncDisposableStack",
  ];
  for (const name of gone) delete globalThis[name];
  delete Array.fromAsync;
  delete Math.sumPrecise;
  // Their setters keep what they are given in the engine, frozen or not: it would outlive calls,
  // and `prepareStackTrace` be handed the functions of this file. Libraries set both, which
  // does nothing here.
  for (const name of ["stackTraceLimit", "prepareStackTrace"]) {
    defineProperty(Error, name, { get() {}, set() {} });
  }

  const kinds = [
    function () {}, async function () {}, function* () {}, async function* () {},
  ].map(getPrototypeOf);
  for (const prototype of kinds) {
    function noCode() {
      throw new EvalError("code generation from strings is disabled; include the code in the bundle");
    }
    defineProperty(noCode, "name", { value: prototype.constructor.name });
    defineProperty(noCode, "length", { value: 1 });
    defineProperty(noCode, "prototype", { value: prototype, writable: false });
    if (prototype !== kinds[0]) Object.setPrototypeOf(noCode, kinds[0].constructor);
    hide(prototype, "constructor", noCode);
  }
  hide(globalThis, "Function", kinds[0].constructor);

  // --- random numbers and clock: from the stamp of the call --------------------------------

  // What `ambient` was told last.
  let noted;
  // Set while a derived value's function runs. It becomes the error once the function has been refused.
  let pure = false;
  function note(what, changesAt = Infinity) {
    if (pure) {
      pure = new TypeError(`a derived value cannot use ${what}`);
      throw pure;
    }
    if (noted <= changesAt) return;
    noted = changesAt;
    ambient(changesAt);
  }

  let a = 0, b = 0, c = 0, counter = 1;
  function next() {
    const sum = (((a + b) | 0) + counter) | 0;
    counter = (counter + 1) | 0;
    a = b ^ (b >>> 9);
    b = (c + (c << 3)) | 0;
    c = ((c << 21) | (c >>> 11)) + sum | 0;
    return sum >>> 0;
  }
  // Mixes the seed on first use; most calls draw no random numbers.
  function draw() {
    note("random numbers");
    if (counter === 1) for (let i = 0; i < 12; i++) next();
  }
  function random() {
    draw();
    const high = next() >>> 5, low = next() >>> 6;
    return (high * 67_108_864 + low) / 9_007_199_254_740_992;
  }
  hide(Math, "random", random);

  // How long a watch keeps a result that has read the clock.
  const RERUN_MS = 1_000;
  let clock = 0;
  function now() {
    note("the clock", clock + RERUN_MS);
    return clock;
  }
  function hasPassed(time) {
    if (pure || time > clock) note("the clock", time);
    return time <= clock;
  }
  const Real = Date;
  const prototype = Date.prototype;
  const { getTime, [Symbol.toPrimitive]: ordinaryPrimitive } = prototype;
  function primitive(object) {
    const convert = object[Symbol.toPrimitive] ?? undefined;
    const value = convert === undefined ? apply(ordinaryPrimitive, object, ["number"]) : apply(convert, object, ["default"]);
    if (Object(value) === value) throw new TypeError("Symbol.toPrimitive must not return an object");
    return value;
  }
  function FlowerDate(...args) {
    if (new.target === undefined) return new FlowerDate().toString();
    if (args.length === 0) return construct(Real, [now()], new.target);
    if (args.length > 1) return construct(Real, args, new.target);
    let value = args[0];
    if ((typeof value === "object" && value !== null) || typeof value === "function") {
      value = value instanceof Real ? apply(getTime, value, []) : primitive(value);
    }
    return construct(Real, [typeof value === "string" ? parseDate(value) : value], new.target);
  }
  defineProperty(FlowerDate, "name", { value: "Date" });
  defineProperty(FlowerDate, "length", { value: 7 });
  defineProperty(FlowerDate, "prototype", { value: prototype, writable: false });
  hide(FlowerDate, "now", now);
  hide(FlowerDate, "parse", function parse(text) { return parseDate(`${text}`); });
  hide(FlowerDate, "UTC", Real.UTC);
  hide(prototype, "constructor", FlowerDate);
  hide(globalThis, "Date", FlowerDate);

  // --- arrays: builtins whose loops are not interrupted -----------------------------------

  function tooLong(n) {
    throw new RangeError(`an array of ${n} elements is too long; the limit is ${LONGEST_ARRAY}`);
  }
  const arrayLikes = new Set();
  function lengthOf(list) {
    let n;
    if (isArray(list)) n = list.length;
    else if (typeof list === "string") n = list.length;
    else {
      // A getter could answer differently the next time it is asked.
      const own = list === null || list === undefined
        ? undefined
        : getOwnPropertyDescriptor(Object(list), "length");
      const typed = own === undefined && isView?.(list) && arrayLikes.has(getPrototypeOf(list));
      n = typed ? list.length : own?.value;
      if (typeof n !== "number") throw new TypeError("this array method must be called on an array");
    }
    if (n > LONGEST_ARRAY) tooLong(n);
    return n > 0 ? n : 0;
  }

  const List = Array.prototype;
  for (const name of [
    "fill", "reverse", "toReversed", "slice", "splice", "toSpliced", "copyWithin",
    "shift", "unshift", "with", "indexOf", "lastIndexOf", "includes",
  ]) {
    replace(List, name, (original) => function (...args) {
      const n = lengthOf(this);
      if (n > SMALL) cost(n);
      return apply(original, this, args);
    });
  }
  for (const name of ["join", "toString", "toLocaleString"]) {
    replace(List, name, (original) => function (...args) {
      if (isArray(this)) cost(lengthOf(this) * 4 + 1);
      else if (name !== "toString") cost(lengthOf(this) * 4 + 1);
      return apply(original, this, args);
    });
  }
  replace(List, "concat", (original) => function (...args) {
    for (const list of [this, ...args]) {
      if (isArray(list)) cost(lengthOf(list));
      else if (typeof list === "object" && list?.[Symbol.isConcatSpreadable]) {
        throw new TypeError("concat can only spread arrays");
      }
    }
    return apply(original, this, args);
  });
  // A promise is always truthy, so an async predicate would match every element.
  function synchronous(callback, method) {
    if (typeof callback === "function" && getPrototypeOf(callback) === kinds[1]) {
      throw new TypeError(`${method}() was given an async function; functions must be synchronous`);
    }
    return callback;
  }
  for (const name of ["filter", "find", "findIndex", "findLast", "findLastIndex", "some", "every"]) {
    replace(List, name, (original) => function (callback, self) {
      return apply(original, this, [synchronous(callback, name), self]);
    });
  }
  function textOrder(x, y) {
    const left = `${x}`, right = `${y}`;
    const n = min(left.length, right.length);
    if (n > SMALL) cost(n / 8);
    return left < right ? -1 : left > right ? 1 : 0;
  }
  for (const name of ["sort", "toSorted"]) {
    replace(List, name, (original) => function (compare) {
      const n = lengthOf(this);
      if (n > SMALL) cost(n * 8);
      return apply(original, this, [compare === undefined ? textOrder : synchronous(compare, name)]);
    });
  }

  // --- texts: searches cost haystack times needle ------------------------------------------

  const Text = String.prototype;
  const nativeIndexOf = Text.indexOf;
  const nativeLastIndexOf = Text.lastIndexOf;
  const nativeSubstring = Text.substring;
  const cut = (text, from, to) => apply(nativeSubstring, text, [from, to]);

  function textOf(value) {
    if (typeof value === "string") return value;
    if (value === null || value === undefined) throw new TypeError(`${value} is not a string`);
    return `${value}`;
  }

  function find(text, part, from) {
    const work = (text.length - from) * part.length;
    if (!(work > WORK)) {
      const found = apply(nativeIndexOf, text, [part, from]);
      cost(1 + ((found < 0 ? text.length : found) - from) / 8);
      return found;
    }
    cost(1 + (text.length - from) / 8);
    const step = max(1, floor(WORK / part.length));
    for (let at = from; at + part.length <= text.length; at += step) {
      cost(WORK / 4 + part.length / 4);
      const window = cut(text, at, at + step + part.length - 1);
      const found = apply(nativeIndexOf, window, [part]);
      if (found >= 0) return at + found;
    }
    return -1;
  }
  function findLast(text, part, from) {
    const work = text.length * part.length;
    cost(1 + text.length / 8);
    if (!(work > WORK)) return apply(nativeLastIndexOf, text, [part, from]);
    const step = max(1, floor(WORK / part.length));
    for (let end = min(from, text.length - part.length); end >= 0; end -= step) {
      cost(WORK / 4 + part.length / 4);
      const start = max(0, end - step + 1);
      const found = apply(nativeLastIndexOf, cut(text, start, end + part.length), [part]);
      if (found >= 0) return start + found;
    }
    return -1;
  }
  function position(value, otherwise) {
    const n = +value;
    return n === n ? floor(n) : otherwise;
  }

  replace(Text, "indexOf", () => function (part, from = 0) {
    const text = textOf(this), wanted = `${part}`;
    return find(text, wanted, min(max(position(from, 0), 0), text.length));
  });
  replace(Text, "lastIndexOf", () => function (part, from) {
    const text = textOf(this), wanted = `${part}`;
    return findLast(text, wanted, min(max(position(from, Infinity), 0), text.length));
  });
  replace(Text, "includes", (original) => function (part, from = 0) {
    const text = textOf(this);
    if (typeof part !== "string") {
      apply(original, "", [part]); // refuses a regular expression
    }
    return find(text, `${part}`, min(max(position(from, 0), 0), text.length)) >= 0;
  });
  for (const name of ["startsWith", "endsWith"]) {
    replace(Text, name, (original) => function (part, ...rest) {
      const text = textOf(this);
      if (typeof part === "string" && part.length > SMALL) cost(part.length / 8);
      return apply(original, text, [part, ...rest]);
    });
  }
  for (const name of ["isWellFormed", "toWellFormed", "trim", "trimStart", "trimEnd",
    "toLowerCase", "toUpperCase", "toLocaleLowerCase", "toLocaleUpperCase"]) {
    replace(Text, name, (original) => function (...args) {
      const text = textOf(this);
      if (text.length > SMALL) cost(text.length / 8);
      return apply(original, text, args);
    });
  }
  hide(Text, "trimLeft", Text.trimStart);
  hide(Text, "trimRight", Text.trimEnd);
  replace(Text, "repeat", (original) => function (count) {
    const text = textOf(this), times = +count;
    if (times > 0) cost(min(times * text.length, 1e9) / 4);
    return apply(original, text, [times]);
  });
  for (const name of ["padStart", "padEnd"]) {
    replace(Text, name, (original) => function (length, ...rest) {
      const text = textOf(this), n = +length;
      if (n > SMALL) cost(min(n, 1e9));
      return apply(original, text, [n, ...rest]);
    });
  }
  replace(Text, "normalize", (original) => function (form) {
    const text = textOf(this);
    // Sorting a run of combining marks takes quadratic time.
    if (text.length > LONGEST_NORMALIZED) {
      throw new RangeError(`normalize: the string has ${text.length} characters; the limit is ${LONGEST_NORMALIZED}`);
    }
    cost(text.length * 4);
    return apply(original, text, [form]);
  });
  // Regular expressions and the like, which QuickJS interrupts; anything else is a text.
  function isPattern(value, symbol) {
    return typeof value !== "string" && (value?.[symbol] ?? undefined) !== undefined;
  }
  replace(Text, "split", (original) => function (given, limit) {
    if (given === undefined || isPattern(given, Symbol.split)) {
      return apply(original, this, [given, limit]);
    }
    const text = textOf(this);
    const most = limit === undefined ? 4_294_967_295 : limit >>> 0;
    const separator = `${given}`;
    if (text.length * separator.length <= WORK) {
      if (text.length > SMALL) cost(text.length);
      return apply(original, text, [separator, most]);
    }
    const out = [];
    for (let from = 0; out.length < most;) {
      const at = find(text, separator, from);
      out.push(cut(text, from, at < 0 ? text.length : at));
      if (at < 0) break;
      from = at + separator.length;
    }
    return out;
  });
  function replaceTexts(text, part, by, all) {
    const out = [];
    let from = 0;
    do {
      const at = find(text, part, from);
      if (at < 0) break;
      const dollar = apply(nativeIndexOf, typeof by === "string" ? by : "", ["$"]);
      let put;
      if (typeof by === "function") put = `${by(part, at, text)}`;
      else if (dollar < 0) put = by;
      else throw new RangeError("$ patterns are not supported in a string this long; pass a function");
      out.push(cut(text, from, at), put);
      from = at + part.length;
    } while (all);
    out.push(cut(text, from, text.length));
    return out.join("");
  }
  for (const name of ["replace", "replaceAll"]) {
    replace(Text, name, (original) => function (given, by) {
      if (isPattern(given, Symbol.replace)) return apply(original, this, [given, by]);
      const text = textOf(this), part = `${given}`;
      const to = typeof by === "function" ? by : `${by}`;
      if (text.length * part.length <= WORK) {
        if (text.length > SMALL) cost(text.length);
        return apply(original, text, [part, to]);
      }
      return replaceTexts(text, part, to, name === "replaceAll");
    });
  }
  delete RegExp.prototype.compile;
  replace(String, "raw", () => function (strings, ...values) {
    const pieces = strings.raw;
    const n = floor(lengthOf(pieces));
    const out = [];
    for (let i = 0; i < n; i++) {
      out.push(`${pieces[i]}`);
      if (i < values.length && i + 1 < n) out.push(`${values[i]}`);
    }
    return out.join("");
  });
  replace(JSON, "stringify", (original) => function (value, replacer, space) {
    if (isArray(replacer) && replacer.length > SMALL) {
      throw new RangeError(`JSON.stringify: the replacer array is limited to ${SMALL} names`);
    }
    return apply(original, JSON, [value, replacer, space]);
  });
  const nativeParse = JSON.parse;
  replace(JSON, "parse", (original) => function (text, reviver) {
    const source = `${text}`;
    if (source.length > SMALL) cost(source.length);
    return apply(original, JSON, [source, reviver]);
  });

  // --- a console, for the node's log --------------------------------------------------------

  const console = {};
  for (const level of ["debug", "log", "info", "warn", "error"]) {
    console[level] = (...values) => log(level, values.map((value) => format.show(value)).join(" ").toWellFormed());
  }
  hide(globalThis, "console", console);

  // Values that `heritable` moves behind accessors; they must be frozen too.
  const inherited = [];
  hide(globalThis, "self", globalThis);
  const actions = {};
  const shared = {};
  for (const install of extensions) {
    install({ charge, cost, hide, replace, heritable, note, isPure: () => pure !== false, arrayLikes, native, actions, shared });
  }

  // --- freeze ---------------------------------------------------------------------------------

  // A frozen prototype would forbid `error.name = …` on its heirs too: such properties become
  // accessors that define an own property on the heir.
  function heritable(object, key) {
    const own = getOwnPropertyDescriptor(object, key);
    if (own === undefined || !("value" in own) || !own.configurable) return;
    const { value, enumerable } = own;
    inherited.push(value);
    defineProperty(object, key, {
      get() { return value; },
      set(given) {
        if (this === object) throw new TypeError(`${String(key)} is built in and cannot be modified`);
        defineProperty(this, key, {
          value: given, writable: true, enumerable: true, configurable: true,
        });
      },
      enumerable,
      configurable: false,
    });
  }
  const errors = [Error, TypeError, RangeError, SyntaxError, ReferenceError, EvalError, URIError];
  if (globalThis.AggregateError) errors.push(AggregateError);
  for (const kind of errors) {
    for (const key of ["name", "message", "toString", "constructor"]) heritable(kind.prototype, key);
  }
  for (const key of ownKeys(Object.prototype)) heritable(Object.prototype, key);
  for (const key of ["toJSON", "toString"]) heritable(Date.prototype, key);
  for (const key of ["toString", "constructor"]) heritable(List, key);
  for (const key of ["toString", "bind", "call", "apply"]) heritable(kinds[0], key);

  const seen = new Set();
  const waiting = [...kinds];
  function visit(value) {
    const known = (typeof value !== "object" && typeof value !== "function") || value === null;
    if (known || value === globalThis || seen.has(value)) return;
    seen.add(value);
    waiting.push(value);
  }
  for (const made of [
    [][Symbol.iterator](), ""[Symbol.iterator](), new Map().entries(), new Set().values(),
    "".matchAll(/x/g), (function* () {})(), [].values().map((x) => x),
    Object.getOwnPropertyDescriptor(Map, Symbol.species)?.get, Real, Iterator.concat(),
    ...inherited,
  ]) visit(made);
  visit(Iterator.from({ next() { return { done: true }; } }));
  for (const key of ownKeys(globalThis)) {
    const own = getOwnPropertyDescriptor(globalThis, key);
    visit(own.value);
    visit(own.get);
  }
  while (waiting.length > 0) {
    const object = waiting.pop();
    // reflect-metadata adds functions to Reflect, which is frozen once the bundle has loaded.
    // Polyfills add to Intl, and replace its parts.
    if (object !== Reflect && object !== globalThis.Intl) freeze(object);
    else if (object === Reflect) for (const key of ownKeys(object)) defineProperty(object, key, { writable: false, configurable: false });
    visit(getPrototypeOf(object));
    for (const key of ownKeys(object)) {
      const own = getOwnPropertyDescriptor(object, key);
      visit(own.value);
      visit(own.get);
      visit(own.set);
    }
  }

  return {
    actions,
    now,
    hasPassed,
    random,
    note,
    // JSON.parse for text from the node: charged alike, without the argument handling.
    parse(text) {
      if (text.length > SMALL) cost(text.length);
      return nativeParse(text);
    },
    // Whether clock and random numbers are refused from now on; answers what held before.
    pure(from) {
      const before = pure;
      pure = from;
      return before;
    },
    // A new call: its clock in milliseconds and the two halves of its seed.
    begin(at, low, high) {
      clock = at;
      debt = 0;
      noted = undefined;
      pure = false;
      a = low | 0;
      b = high | 0;
      c = imul(low ^ high, 0x9e3779b1) | 0;
      counter = 1;
    },
  };
});
