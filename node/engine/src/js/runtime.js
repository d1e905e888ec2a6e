// The database API and the entry points for calls. Evaluated once in each context, after the
// prelude. `host` holds the functions of host.rs, `stamp` is the prelude's clock and random
// numbers, `encode` comes from json.js, `builtins` from builtin.js, `format` from format.js, and
// `ranges` from ranges.js.
(function (host, stamp, encode, builtins, format, ranges) {
  "use strict";
  const KIND = Symbol.for("flower.kind");
  const { stringify } = JSON;
  const { parse } = stamp;
  const { freeze, keys: keysOf, values: valuesOf, isFrozen } = Object;
  const isArray = Array.isArray;

  function deepFreeze(value) {
    if (typeof value === "object" && value !== null && !isFrozen(value)) {
      freeze(value);
      const items = valuesOf(value);
      for (let i = 0; i < items.length; i++) if (typeof items[i] === "object") deepFreeze(items[i]);
    }
    return value;
  }

  const fromText = (text) => host.decode(text) ?? deepFreeze(parse(text));
  // Small values arrive decoded; see row.rs.
  const fromRow = (row) => (typeof row === "string" ? fromText(row) : row);

  // --- unsupported arguments, which would otherwise be ignored --------------------------------

  const FILTER = "no arguments; filter with an index range, or with .filter(…)";

  function noExtra(extra, method, takes) {
    if (extra !== undefined) throw new TypeError(`${method}() takes ${takes}`);
  }

  // Whether `map`, `forEach` or the like supplied these arguments, as in `ids.map(db.orders.get)`.
  function isCallback(item, key, items) {
    return items instanceof Set || items instanceof Map || (items !== undefined && items?.[key] === item);
  }

  // Wraps a method that takes one argument. `Array.from` passes an index but no collection.
  function unary(method, run) {
    return (value, extra, items) => {
      if (extra !== undefined && typeof extra !== "number" && !isCallback(value, extra, items)) {
        noExtra(extra, method, "one argument");
      }
      return run(value, method);
    };
  }

  function nullary(method, takes, run) {
    return (extra, key, items) => {
      if (extra !== undefined && !isCallback(extra, key, items)) noExtra(extra, method, takes);
      return run();
    };
  }

  // The arguments of the running handler, or the key of the running derived function.
  let input;
  // Whether the running call is a mutation. Only then can derived values be out of date.
  let writable = false;
  const OTHER_PAGING = ["offset", "skip", "page", "pageSize", "perPage", "numItems"];

  // `page(args)` and `page(previousPage)` carry unrelated fields. Those are allowed unless they
  // ask for a kind of paging that does not exist here.
  function checkPageOptions(options) {
    if (typeof options !== "object" || options === null) {
      throw new TypeError("page() takes an object: { cursor, size }");
    }
    for (const key of keysOf(options)) {
      const value = options[key];
      if (key === "cursor" || key === "endCursor" || key === "size" || key === "maxScanned" || key === "rows" || value === undefined) continue;
      if ((key === "limit" || key === "pageSize") && value === options.size) continue;
      const paging = OTHER_PAGING.includes(key) || (key === "limit" && options.size === undefined) ||
        (key === "after" && typeof value === "string" && !("cursor" in options));
      if (paging || !Object.hasOwn(input, key)) {
        throw new TypeError(`page({ cursor, size }): unknown option '${key}'${key === "offset" || key === "skip" ? "; call .skip(n) on the range" : ""}`);
      }
    }
  }

  // --- ranges --------------------------------------------------------------------------------

  function wholeNumber(n, what) {
    if (typeof n !== "number" || !(n >= 0) || n % 1 !== 0) {
      throw new TypeError(`${what} must be a non-negative integer`);
    }
    return n;
  }

  function cursorText(cursor, name) {
    if (cursor === undefined || cursor === null) return "";
    if (typeof cursor === "string") return cursor;
    throw new TypeError(`page({ ${name} }): the cursor must be the string returned with the previous page`);
  }

  const { rangeMethod, indexMethods } = ranges({
    host, encode, fromText, fromRow, deepFreeze, noExtra, isCallback, checkPageOptions, cursorText, wholeNumber, unfit, FILTER,
    refresh: () => writable && settle(false),
  });

  // --- derived values ------------------------------------------------------------------------

  const values = new Map();
  let databases;
  let makeFault;

  class DerivedError extends Error {
    constructor(message) {
      super(message);
      this.name = "DerivedError";
    }
  }

  // Thrown through functions that will be run again later; the node ignores what they end with.
  const given = freeze(new Error("this evaluation was interrupted and will be retried"));

  function rethrown({ message, code, data }) {
    if (code === undefined) return new DerivedError(message);
    return makeFault(code, { data: deepFreeze(data), message });
  }

  // QuickJS does not say what was called, so the node looks it up in the source.
  function messageOf(error) {
    const message = String(error.message);
    return message === "not a function" ? host.notAFunction(String(error.stack)) : message;
  }

  // Returns the error that replaces a fault whose data cannot be encoded.
  function invalidFault({ code, data }) {
    try {
      encode(data, `invalid data in fault '${code}'`);
    } catch (error) {
      return { name: "TypeError", message: String(error.message) };
    }
  }

  function failure(error) {
    try {
      if (typeof error !== "object" || error === null) {
        return `e${stringify({ name: "Error", message: `it threw ${String(error)}` })}`;
      }
      const { name, message, code, data } = error;
      if (error[KIND] === "fault") {
        const fault = { name: String(name), message: String(message), code: String(code), data };
        return `e${stringify(invalidFault(error) ?? fault)}`;
      }
      if (error instanceof RangeError && message === "Maximum call stack size exceeded") return "s";
      return `e${stringify({ name: String(name), message: messageOf(error) })}`;
    } catch {
      return 'e{"name":"Error","message":"the thrown value cannot be displayed"}';
    }
  }

  // Runs the function of a derived value. Answers with a letter: v and the value's JSON,
  // u undefined, e and an error's JSON, s for a stack too small. The node calls it from `cell`
  // and `dirty`, on the heap of the loaded bundle and with as much stack as a call has.
  function derive(name, key) {
    const outer = input;
    stamp.pure(true);
    let answer;
    try {
      input = fromRow(key);
      const value = values.get(name).handler(databases.derived, input, get);
      answer = value === undefined ? "u" : `v${encode(value, "invalid result")}`;
    } catch (error) {
      answer = failure(error);
    }
    input = outer;
    // A library may catch the error for reading the clock, and go on with an invalid date.
    const refusal = stamp.pure(true);
    return refusal === true ? answer : failure(refusal);
  }

  // The node returns a decoded value, or a string: v and JSON, t and an error to throw, or u if
  // this evaluation must be retried.
  function read(name, keyText) {
    let answer;
    const before = stamp.pure(true);
    try {
      answer = host.cell(derive, name, keyText);
    } finally {
      stamp.pure(before);
    }
    if (typeof answer !== "string") return answer;
    const text = answer.substring(1);
    switch (answer[0]) {
      case "v": return fromText(text);
      case "t": throw rethrown(parse(text));
      default: throw given;
    }
  }

  // Brings all stored cells up to date.
  function settle(last) {
    const before = stamp.pure(true);
    try {
      host.dirty(derive, last);
    } finally {
      stamp.pure(before);
    }
  }

  function keyText(name, key) {
    if (typeof key !== "object" || key === null || isArray(key)) {
      throw new TypeError(`${name}: the key must be an object`);
    }
    return encode(key, name);
  }

  function get(derived, key, extra) {
    if (extra !== undefined) noExtra(extra, "get", "two arguments");
    const name = derived?.name;
    if (values.get(name) !== derived || derived === undefined) {
      throw new TypeError("get(derived, key): the first argument must be a value returned by derived(…)");
    }
    return read(name, keyText(name, key));
  }

  function valueReaders(name, index, write) {
    const api = { get: unary(`${name}.get`, (key) => read(name, keyText(name, key))) };
    if (index !== "") api[index] = freeze({ range: rangeMethod(name, index, true, write) });
    return freeze(api);
  }

  // --- tables --------------------------------------------------------------------------------

  function idText(id, name) {
    if (typeof id !== "string") throw new TypeError(`${name}: the id must be a string, not ${typeof id}`);
    return id;
  }

  function rowText(row, name) {
    if (typeof row !== "object" || row === null || isArray(row)) {
      throw new TypeError(`${name}: the row must be an object`);
    }
    return encode(row, name);
  }

  let searchMethods;

  function readers(name, indexes, write) {
    const api = {
      get: unary(`${name}.get`, (id, method) => fromRow(host.get(name, idText(id, method)))),
      range: rangeMethod(name, "", false, write),
      all: nullary(`${name}.all`, FILTER, () => api.range().all()),
      count: nullary(`${name}.count`, FILTER, () => api.range().count()),
    };
    for (const index of keysOf(indexes)) {
      api[index] = freeze(indexes[index] ? searchMethods(name, index) : indexMethods(name, index, write));
    }
    return api;
  }

  // As the third argument of `patch`, it makes an undefined field remove the stored one.
  const REMOVES = Symbol.for("flower.removes");

  function writers(name, alwaysRemoves) {
    const patch = `${name}.patch`;
    return {
      insert: unary(`${name}.insert`, (row, method) => host.insert(name, rowText(row, method))),
      patch(id, changes, extra) {
        if (extra !== REMOVES) noExtra(extra, "patch", "two arguments");
        // Plain data has no undefined fields.
        const plain = typeof changes === "object" ? encode.plain(changes) : undefined;
        if (plain?.[0] === "{") return void host.patch(name, idText(id, patch), plain, "[]");
        const text = rowText(changes, patch);
        const removed = keysOf(changes).filter((key) => changes[key] === undefined);
        if (removed.length > 0 && extra !== REMOVES && !alwaysRemoves) {
          const [field] = removed;
          throw new TypeError(
            `${patch}: '${field}' is undefined; to keep the field, leave it out, as in { ...(${field} !== undefined && { ${field} }) }; to clear it, write null`,
          );
        }
        host.patch(name, idText(id, patch), text, stringify(removed));
      },
      replace(id, row, extra) {
        noExtra(extra, "replace", "two arguments");
        host.replace(name, idText(id, `${name}.replace`), rowText(row, `${name}.replace`));
      },
      delete: unary(`${name}.delete`, (id, method) => host.delete(name, idText(id, method))),
    };
  }

  function noWriters(name, who) {
    const api = {};
    for (const method of ["insert", "patch", "replace", "delete"]) {
      api[method] = () => {
        throw new TypeError(`${name}.${method}: ${who}`);
      };
    }
    return api;
  }

  const handlers = Object.create(null);
  const READERS = {
    query: "a query cannot write; declare a mutation",
    derived: "a derived value cannot write",
  };

  // The methods of timers and queues reach the node through this property of the database.
  const JOB = Symbol.for("flower.job");
  // The export names of functions, by declaration.
  const names = new Map();
  function nameOf(made) {
    const name = names.get(made);
    if (name !== undefined) return name;
    throw new TypeError(`the ${made[KIND]} is not exported; export it, with internal: true to keep clients from calling it`);
  }
  function job(owner, method, value, options) {
    const name = typeof owner === "string" ? owner : nameOf(owner);
    const label = `${name}.${method}`;
    return parse(host.job(name, method, encode(value, label), encode(options, label)));
  }
  const timers = (sdk) => sdk.declared().jobs.filter(({ handler }) => handler);

  const partition = { get: () => host.partition() };
  const inPartition = (user) => Object.defineProperty(user, "partition", partition);

  // Cleared before every call. Most calls read only the id, so the claims are built on first use.
  let knownClaims, actingAs;
  const nobody = (kind) => freeze({ kind, id: null, claims: freeze({}) });
  const user = {
    kind: "user",
    get id() {
      return host.callerId() ?? user.claims.sub;
    },
    get claims() {
      return (knownClaims ??= fromRow(host.claims()));
    },
  };
  const callers = [nobody("service"), nobody("anonymous"), freeze(inPartition(user))];
  function caller() {
    const kind = host.caller();
    return actingAs ?? callers[kind];
  }

  // A library that makes rules returns an error for one that was made but never called, since it was last asked.
  let uncalledRule;
  function holds(rule, who, subject, db) {
    uncalledRule?.();
    if (rule(who, subject, db) !== true) return false;
    const error = uncalledRule?.();
    if (error) throw error;
    return true;
  }

  // The node has checked the kind of caller; this applies the function's own rule to end users.
  const guarded = (name, rule, handler) => (db, args) => {
    const who = caller();
    if (who.kind === "user" && !holds(rule, who, args, databases.query)) host.deny(name);
    return handler(db, args);
  };

  // See files.js. Its functions apply the rules of the user on whose behalf the node calls them.
  let files;
  function actAs(who) {
    actingAs = deepFreeze(who.kind === "user" ? inPartition(who) : who);
    return databases.query;
  }

  function uuid() {
    stamp.note("random numbers");
    return host.uuid();
  }

  const now = { get: () => stamp.now(), enumerable: true };
  const hasPassed = unary("hasPassed", (given) => {
    const time = given instanceof Date ? given.getTime() : given;
    if (typeof time !== "number" || Number.isNaN(time)) throw new TypeError("hasPassed() takes a time in milliseconds, or a Date");
    return stamp.hasPassed(time);
  });

  // The login tables of a bundle whose `@flower/auth` clears fields with undefined.
  let removingTables = [];

  function database(tables, derived, kind) {
    const write = kind === "mutation";
    const db = Object.create(null, { now });
    for (const name of keysOf(tables)) {
      const methods = write ? writers(name, removingTables.includes(name)) : noWriters(name, READERS[kind]);
      if (write) files?.restrict(name, methods);
      db[name] = freeze({ ...readers(name, tables[name], write), ...methods });
    }
    for (const name of keysOf(derived)) db[name] = valueReaders(name, derived[name], write);
    db.get = get;
    // A table or derived value of the same name takes precedence.
    db.hasPassed ??= hasPassed;
    if (!("caller" in db)) Object.defineProperty(db, "caller", { get: caller });
    db[JOB] = job;
    if (write) {
      db.random = nullary("random", "no arguments", stamp.random);
      db.uuid = nullary("uuid", "no arguments", uuid);
    }
    return freeze(db);
  }

  function problem(letter, value) {
    try {
      return letter + stringify(value);
    } catch {
      return `${letter}{"name":"Error","message":"the thrown value cannot be displayed"}`;
    }
  }

  function thrown(error) {
    try {
      if (typeof error === "object" && error !== null) {
        const { name, message, code, data } = error;
        if (error[KIND] === "fault") {
          const invalid = invalidFault(error);
          return invalid ? problem("e", invalid) : problem("f", { name: code, message, data });
        }
        return problem("e", {
          name: String(name ?? "Error"),
          message: message === undefined ? `it threw ${format.show(error)}` : messageOf(error),
          stack: format.trace(error),
        });
      }
      return problem("e", { name: "Error", message: `it threw ${String(error)}`, stack: "" });
    } catch {
      return problem("e", { name: "Error", message: "the thrown value cannot be displayed", stack: "" });
    }
  }

  const kindOf = (value) => (typeof value === "object" && value !== null ? value[KIND] : undefined);

  function actions(namespace) {
    const found = keysOf(namespace).filter((name) => ["action", "endpoint"].includes(kindOf(namespace[name])));
    return found.map((name) => [name, namespace[name]]);
  }

  function functions(namespace) {
    const found = [];
    for (const name of keysOf(namespace)) {
      const value = namespace[name];
      const kind = kindOf(value);
      if (kind === "query" || kind === "mutation") found.push([name, value]);
      if (kind !== "queue") continue;
      for (const method of keysOf(value.functions)) found.push([`${name}.${method}`, value.functions[method]]);
    }
    return found;
  }

  const AsyncFunction = Object.getPrototypeOf(async function () {});
  const GeneratorFunction = Object.getPrototypeOf(function* () {});
  const AsyncGeneratorFunction = Object.getPrototypeOf(async function* () {});

  function unfit(handler) {
    const made = Object.getPrototypeOf(handler);
    if (made === AsyncFunction || made === AsyncGeneratorFunction) return "async";
    return made === GeneratorFunction ? "a generator" : "";
  }

  return freeze({
    // What the bundle declares, as the JSON of a manifest, and what is wrong with it.
    describe(namespace, sdk) {
      const { tables, values, jobs, variables, migrations, problems: ignored } = sdk.declared();
      const problems = [];
      for (const { name, handler } of values) {
        const why = unfit(handler);
        if (why !== "") {
          problems.push(`the function of derived value '${name}' is ${why}; it must be a plain synchronous function`);
        }
      }
      // A library marks the functions that it cannot work without.
      for (const made of sdk.declared().functions) {
        const name = made.handler?.[Symbol.for("flower.export")];
        if (name && namespace[name] !== made) problems.push(`a library needs its function; export ${name} under that name`);
      }
      for (const [name, { allow }] of actions(namespace)) {
        if (typeof allow === "function" && (unfit(allow) !== "" || allow.length > 2)) {
          problems.push(`the allow rule of action '${name}' must be a synchronous function of (caller, args); it has no db`);
        }
      }
      for (const { name, handler } of [...timers(sdk), ...migrations]) {
        const why = unfit(handler);
        if (why !== "") problems.push(`the handler of '${name}' is ${why}; it must be a plain synchronous function`);
      }
      const found = functions(namespace).map(([name, { spec, handler, allow }]) => {
        if (typeof allow === "function" && unfit(allow) !== "") {
          problems.push(`the allow rule of '${name}' must be a plain synchronous function`);
        }
        const why = unfit(handler);
        if (why !== "") {
          problems.push(
            `the handler of '${name}' is ${why}; it must be a plain synchronous function`,
          );
        }
        return [name, spec];
      });
      return stringify({
        tables: tables.map(({ name, ...table }) => [name, table]),
        actions: actions(namespace).map(([name, { spec, retries }]) => [name, spec, retries]),
        variables: variables.map(({ name, spec }) => [name, spec]),
        migrations: migrations.map(({ name, table }) => ({ name, table })),
        files: sdk.declared().files.map(({ name, spec }) => [name, spec]),
        derived: values.map(({ name, spec }) => [name, spec]),
        functions: found,
        jobs: jobs.map(({ name, spec, payload }) => [name, spec, payload]),
        problems,
        ignored,
      });
    },
    // The texts of all functions, for whoever looks into a bundle.
    texts(namespace, sdk) {
      const declared = sdk.declared();
      const exported = functions(namespace);
      const derived = declared.values.map(({ name, handler }) => [name, String(handler)]);
      const handlers = exported.map(([name, { handler }]) => [name, String(handler)]);
      for (const { name, handler } of timers(sdk)) handlers.push([name, String(handler)]);
      const shown = new Set([...exported, ...actions(namespace)].map(([, made]) => made));
      const hidden = declared.functions.filter((made) => !shown.has(made));
      const texts = hidden.map((made) => [made[KIND], String(made.handler)]);
      const others = actions(namespace).map(([name, { handler }]) => [name, String(handler)]);
      const migrations = declared.migrations.map(({ name, handler }) => [name, String(handler)]);
      const rules = [
        ...[...exported, ...actions(namespace)].map(([name, { allow }]) => [name, allow]),
        ...declared.files.flatMap(({ name, upload, read }) => [[`${name}.upload`, upload], [`${name}.read`, read]]),
      ].flatMap(([name, rule]) => (typeof rule === "function" ? [[name, String(rule)]] : []));
      return stringify({ derived, handlers, hidden: texts, actions: others, migrations, rules });
    },
    // Keeps the handlers and builds the database for these tables (names to indexes, each true if it is a text index) and
    // derived values (names to the name of their index, or an empty text). Returns the values that guard their index.
    load(namespace, sdk, tablesText, derivedText, searches, fileTables) {
      makeFault = sdk.fault;
      uncalledRule = namespace.authRead?.handler?.[Symbol.for("flower.uncalledRule")];
      for (const value of sdk.declared().values) values.set(value.name, value);
      for (const [name, { handler, allow, clean }] of functions(namespace)) {
        const run = typeof allow === "function" ? guarded(name, allow, handler) : handler;
        handlers[name] = clean ? (db, args) => run(db, clean(args)) : run;
      }
      for (const { name, handler, clean } of timers(sdk)) handlers[`__${name}`] = clean ? (tx, args) => handler(tx, clean(args)) : handler;
      const tables = parse(tablesText);
      const hasLogins = "authCounter" in tables && "authRead" in namespace;
      if (hasLogins && !uncalledRule) {
        removingTables = sdk.declared().tables.filter(({ fields }) => fields.some(([field]) => field === "authId")).map(({ name }) => name);
      }
      const derived = parse(derivedText);
      Object.assign(handlers, builtins(keysOf(tables), makeFault, sdk.declared().migrations, functions(namespace)));
      searchMethods = searches?.({ host, fromText, encode, checkPageOptions, cursorText, wholeNumber });
      files = fileTables?.({ host, declared: sdk.declared().files, encode, fromText, holds, actAs });
      Object.assign(handlers, files?.handlers);
      if (stamp.actions.load) {
        for (const [name, made] of [...functions(namespace), ...actions(namespace)]) names.set(made, name);
        stamp.actions.load({ declared: new Map(actions(namespace)), nameOf, encode, thrown, deepFreeze, holds, fault: makeFault, hasLogins });
      }
      databases = {
        query: database(tables, derived, "query"),
        mutation: database(tables, derived, "mutation"),
        derived: database(tables, derived, "derived"),
      };
      freeze(globalThis);
      freeze(globalThis.Reflect);
      return [...values.values()].filter(({ guardsIndex }) => guardsIndex).map(({ name }) => name);
    },
    deliver: (event, attachment) => stamp.actions.deliver(event, attachment),
    noteRejection: (promise, reason, isHandled) => stamp.actions.noteRejection(promise, reason, isHandled),
    effects: (hasUnawaitedWork) => stamp.actions.effects(hasUnawaitedWork),
    // Makes a page of a build; answers as a call.
    build() {
      writable = true;
      try {
        settle(true);
        return "rnull";
      } catch (error) {
        return thrown(error);
      }
    },
    // Answers with a letter and JSON: r result, f fault, e error.
    invoke(kind, name, argsText) {
      knownClaims = actingAs = undefined;
      writable = kind === "mutation";
      try {
        input = parse(argsText);
        const handler = handlers[name];
        const text = encode(handler(databases[kind], input), "invalid result");
        if (writable && values.size > 0) settle(true);
        return `r${text}`;
      } catch (error) {
        return thrown(error);
      } finally {
        input = undefined;
      }
    },
  });
});
