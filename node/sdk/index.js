// The module `@flower/sdk`: declarations only. The node reads them when it loads a bundle;
// nothing here touches data.

import { actionDeclarations } from "./actions.js";
import { fileDeclaration } from "./files.js";
import { jobDeclarations, LEASE } from "./jobs.js";
import { argumentCleaner, expiryField, fieldRules, idleRules, textIndex } from "./schema.js";

const KIND = Symbol.for("flower.kind");
const declaredTables = [];
const declaredValues = [];
const declaredFunctions = [];
const declaredJobs = [];
const declaredVariables = [];
const declaredMigrations = [];
const declaredFiles = [];
// Ignored arguments and options. They fail a new deployment, but a stored bundle still loads.
const problems = [];
let sealed = false;

function isObject(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

// Records a problem if a declaration got more than `count` arguments.
function checkArity(name, args, count, advice) {
  if (sealed || args.slice(count).every((value) => value === undefined)) return;
  // `map` adds an index and the array, as in `types.map(t.optional)`.
  if (count === 1 && Array.isArray(args[2]) && args[2][args[1]] === args[0]) return;
  const takes = ["no arguments", "at most one argument"][count] ?? `at most ${count} arguments`;
  problems.push(`${name} takes ${takes}${advice ? `; ${advice}` : ""}`);
}

// Wraps a type constructor so that it checks its number of arguments.
function checked(name, make, advice) {
  return (...args) => {
    checkArity(name, args, make.length, advice);
    return make(...args);
  };
}

// Records a problem for a value whose contents `Object.keys` would miss, such as a Map.
function checkPlain(value, where) {
  if (sealed || value === undefined || value === null) return;
  if (typeof value !== "object" || value instanceof Map || value instanceof Set) {
    problems.push(`${where} must be a plain object`);
  }
}

const NO_DEFAULT = ".default(value) takes a constant other than null; use .optional(), or compute it in the handler";

// `wrong` describes an invalid type. It is reported where the type is used, with the field's name.
class Type {
  constructor(spec, wrong) {
    this.spec = Object.freeze(spec);
    this.wrong = wrong;
    Object.freeze(this);
  }
  optional(...args) {
    checkArity(".optional()", args, 0, "use .default(value) for a default");
    if (this.spec.type === "optional") return this;
    const wrong = this.spec.type === "default" ? "a type with a default is already optional" : undefined;
    return new Type({ type: "optional", inner: this.spec, renamedFrom: this.spec.renamedFrom }, this.wrong ?? wrong);
  }
  nullable(...args) {
    checkArity(".nullable()", args, 0);
    const { spec, wrong } = this.optional();
    return new Type({ ...spec, nullable: true }, wrong);
  }
  default(...args) {
    checkArity(".default(value)", args, 1);
    const json = JSON.stringify(args[0], function (key, value) {
      return this[key] instanceof Date ? this[key].getTime() : value;
    });
    const wrong = json === undefined || json === "null" ? NO_DEFAULT : undefined;
    const inner = this.spec.inner ?? this.spec;
    const value = JSON.parse(json ?? "null");
    return new Type({ type: "default", inner, value, renamedFrom: this.spec.renamedFrom }, this.wrong ?? wrong);
  }
  renamedFrom(...args) {
    checkArity(".renamedFrom(name)", args, 1);
    const wrong = typeof args[0] === "string" ? undefined : ".renamedFrom(name) takes the field's former name";
    return new Type({ ...this.spec, renamedFrom: args[0] }, this.wrong ?? wrong);
  }
}

function typeOf(type, where) {
  if (type instanceof Type) return type;
  throw new TypeError(`${where} is not a type: use t.text(), t.int() and so on`);
}

function specOf(type, where) {
  const { spec, wrong } = typeOf(type, where);
  if (wrong !== undefined) throw new TypeError(`${where}: ${wrong}`);
  return spec;
}

function fieldsOf(fields, where) {
  if (!isObject(fields)) throw new TypeError(`${where} must be an object of types`);
  checkPlain(fields, where);
  return Object.keys(fields).map((name) => [name, specOf(fields[name], `${where}.${name}`)]);
}

function given(spec, wrong) {
  for (const key of Object.keys(spec)) if (spec[key] === undefined) delete spec[key];
  return new Type(spec, wrong);
}

function shown(...values) {
  const text = (value) => (typeof value === "number" ? String(value) : JSON.stringify(value));
  const given = values.filter((value) => value !== undefined);
  return given.map(text).join(", ").substring(0, 80);
}

function wrongBounds(call, what, least, ...bounds) {
  const fits = (n) => n === undefined || n === null || (Number.isSafeInteger(n) && n >= least);
  return bounds.every(fits) ? undefined : `${call} is not allowed: ${what}`;
}

function textOf(max) {
  const what = "the maximum length must be a non-negative integer";
  return given({ type: "text", max }, wrongBounds(`t.text(${shown(max)})`, what, 0, max));
}

function intOf(min, max) {
  const what = "the bounds must be integers within ±(2^53 - 1)";
  return given({ type: "int", min, max }, wrongBounds(`t.int(${shown(min, max)})`, what, -Infinity, min, max));
}

function oneOf(...values) {
  const fits = values.length > 0 && values.every((value) => typeof value === "string");
  const wrong = `t.oneOf(${shown(...values)}) is not allowed: pass one or more strings, as in t.oneOf("a", "b")`;
  return given({ type: "oneOf", values }, fits ? undefined : wrong);
}

function listOf(item, max) {
  const { spec, wrong } = typeOf(item, "the item of t.list");
  const what = "the maximum length must be a non-negative integer";
  const call = `t.list(…, ${shown(max)})`;
  return given({ type: "list", item: spec, max }, wrong ?? wrongBounds(call, what, 0, max));
}

function recordOf(fields) {
  if (!isObject(fields)) throw new TypeError("the fields of t.record must be an object of types");
  checkPlain(fields, "the fields of t.record");
  const types = Object.keys(fields).map((name) => [name, typeOf(fields[name], `the fields of t.record.${name}`)]);
  const bad = types.find(([, type]) => type.wrong !== undefined);
  const spec = { type: "record", fields: types.map(([name, type]) => [name, type.spec]) };
  return given(spec, bad && `${bad[0]}: ${bad[1].wrong}`);
}

/** @param {Type[]} types */
function unionOf(...types) {
  const members = types.map((type) => typeOf(type, "a member of t.union"));
  let wrong = members.find((member) => member.wrong !== undefined)?.wrong;
  if (members.length < 2 || members.length > 32) wrong ??= "t.union() takes 2 to 32 types";
  if (members.some((member) => member.spec.inner)) wrong ??= "apply .optional() or .default() to the whole union";
  return new Type({ type: "union", members: members.map((member) => member.spec) }, wrong);
}

function idOf(table, options, ...rest) {
  const hasRule = isObject(options) && Object.keys(options).some((key) => /delete/i.test(key));
  checkArity("t.id(table)", hasRule ? [table, ...rest] : [...arguments], 1);
  const { onDelete, ...unknown } = hasRule ? options : {};
  const fits = !hasRule || (["restrict", "cascade", "clear"].includes(onDelete) && Object.keys(unknown).length === 0);
  // The first release ignored the options, so a stored bundle must still load.
  if (!fits && !sealed) problems.push('t.id(table, options) takes { onDelete: "restrict", "cascade" or "clear" }');
  return given({ type: "id", table: String(table?.name ?? table), onDelete: fits ? onDelete : undefined });
}

function partialOf(fields) {
  const partial = ([name, spec]) => [name, new Type({ type: "optional", inner: spec.inner ?? spec, nullable: "inner" in spec })];
  return Object.fromEntries(fieldsOf(fields, "the fields of t.partial").map(partial));
}

/** Types of fields, arguments and results. */
export const t = Object.freeze({
  id: idOf,
  text: checked("t.text(max)", textOf, "check a minimum length in the handler"),
  int: checked("t.int(min, max)", intOf),
  number: checked(
    "t.number()",
    () => given({ type: "number" }),
    "use t.int(min, max), or check the range in the handler",
  ),
  bool: checked("t.bool()", () => given({ type: "bool" })),
  time: checked("t.time()", () => given({ type: "time" })),
  json: checked("t.json()", () => given({ type: "json" }), "use t.record() or t.list() to declare a shape"),
  lease: checked("t.lease()", () => new Type(LEASE)),
  oneOf,
  union: unionOf,
  list: checked("t.list(item, max)", listOf),
  record: checked("t.record(fields)", recordOf),
  partial: checked("t.partial(fields)", partialOf),
  optional: checked("t.optional(type)", (type) => typeOf(type, "the argument of t.optional").optional()),
});

function indexesOf(name, indexes) {
  const out = {};
  for (const index of Object.keys(indexes ?? {})) {
    const declared = indexes[index];
    const where = `index ${index} of table ${name}`;
    if (isObject(declared) && declared.search !== undefined) {
      refuseUnknown(declared, ["search", "on", "tokenizer"], where);
      out[index] = textIndex(declared, where);
      continue;
    }
    const { on: _, unique = false, count = false, sum = [], ...unknown } = isObject(declared) ? declared : {};
    for (const key of Object.keys(unknown)) {
      problems.push(`${where} has an unknown option '${key}'; expected on, unique, count or sum`);
    }
    if (typeof unique !== "boolean" || typeof count !== "boolean" || !Array.isArray(sum)) {
      throw new TypeError(`${where}: unique and count must be true or false, and sum an array of field names`);
    }
    const on = declared?.on ?? declared;
    if (!Array.isArray(on)) {
      throw new TypeError(`index ${index} of table ${name} must be an array of field names`);
    }
    out[index] = { on: [...on], unique, count, sum: [...sum] };
  }
  return out;
}

function refuseUnknown(object, known, where) {
  for (const key of Object.keys(object)) {
    if (!known.includes(key)) {
      throw new TypeError(`${where} has an unknown option '${key}'; expected one of ${known.join(", ")}`);
    }
  }
}

/** Declares a table. */
export function table(name, fields, options = {}) {
  if (typeof name !== "string") throw new TypeError("table(name, fields): the first argument must be the name");
  if (sealed) throw new TypeError(`table ${name}: tables must be declared at the top level of the module`);
  refuseUnknown(options, ["indexes", "expires"], `table ${name}`);
  checkArity(`table("${name}", fields, options)`, [...arguments], 3);
  checkPlain(options, `the options of table ${name}`);
  checkPlain(options.indexes, `the indexes of table ${name}`);
  const specs = fieldsOf(fields, `the fields of table ${name}`);
  const declared = Object.freeze({
    [KIND]: "table",
    name,
    fields: specs,
    indexes: indexesOf(name, options.indexes),
    expires: expiryField(name, options),
    ...fieldRules(name, specs, problems),
  });
  // Rewriting a row stores it under the new name.
  for (const [field, former] of Object.entries(declared.renamed)) {
    declaredMigrations.push({ name: `rename:${name}.${former}:${field}`, table: name, handler: () => ({}) });
  }
  declaredTables.push(declared);
  return declared;
}

function materializeOf(given, where) {
  if (given === undefined || given === "demand" || given === "always") return given ?? "demand";
  if (isObject(given) && given.each !== undefined) {
    refuseUnknown(given, ["each"], `${where}: materialize`);
    return { each: String(given.each?.name ?? given.each) };
  }
  throw new TypeError(`${where}: materialize must be "demand", "always" or { each: table }`);
}

/**
 * Declares a value derived from rows and from other derived values, one for each key. The
 * handler `(db, key, get) => value` is a plain function of what it reads.
 */
export function derived(name, key, value, handler, options = {}) {
  if (typeof name !== "string") throw new TypeError("derived(name, …): the first argument must be the name");
  const where = `derived ${name}`;
  if (sealed) throw new TypeError(`${where}: derived values must be declared at the top level of the module`);
  if (typeof handler !== "function") {
    throw new TypeError(`${where}: expected derived(name, key, type, handler, options)`);
  }
  if (!isObject(options)) throw new TypeError(`${where}: the options must be an object`);
  refuseUnknown(options, ["materialize", "index", "onError", "version"], where);
  checkArity(`derived("${name}", key, type, handler, options)`, [...arguments], 5);
  const { materialize, index, onError, version } = options;
  const isVersion = Number.isSafeInteger(version) || (typeof version === "string" && /^.{1,64}$/.test(version));
  if ("version" in options && !isVersion) {
    throw new TypeError(`${where}: version must be an integer or a string of 1 to 64 characters`);
  }
  if (index !== undefined && typeof index !== "string") {
    throw new TypeError(`${where}: index must be a string`);
  }
  if (onError !== undefined && onError !== "store" && onError !== "reject") {
    throw new TypeError(`${where}: onError must be "store" or "reject"`);
  }
  const spec = {
    key: fieldsOf(key, `the key of ${where}`),
    value: specOf(value, `the type of ${where}`),
    materialize: materializeOf(materialize, where),
    index,
    onError: onError ?? "store",
    version: version?.toString(),
  };
  const guardsIndex = index !== undefined && onError === undefined;
  const made = Object.freeze({ [KIND]: "derived", name, spec: Object.freeze(spec), handler, guardsIndex });
  declaredValues.push(made);
  return made;
}

/**
 * Validates a function's access options and returns their manifest form.
 * @param {string} kind
 * @param {{ allow?: unknown, internal?: unknown }} definition
 */
function accessOf(kind, { allow, internal = false }) {
  if (typeof allow !== "function" && ![undefined, "anyone", "users"].includes(allow)) {
    throw new TypeError(`${kind}: allow must be "anyone", "users" or a function (caller, args, db) => boolean`);
  }
  if (typeof internal !== "boolean") throw new TypeError(`${kind}: internal must be true or false`);
  if (internal && allow) throw new TypeError(`${kind}: an internal function cannot declare allow`);
  return { allow: typeof allow === "function" ? "rule" : allow, internal };
}

function signatureOf(kind, definition) {
  const { args, returns, errors } = definition;
  checkPlain(errors, `the errors of a ${kind}`);
  if (args instanceof Type && args.wrong !== undefined && !sealed) problems.push(`args: ${args.wrong}`);
  const spec = { errors: { ...errors }, ...accessOf(kind, definition) };
  if (args !== undefined) {
    spec.args =
      args instanceof Type ? args.spec : { type: "record", fields: fieldsOf(args, "args") };
  }
  if (returns !== undefined) spec.returns = specOf(returns, "returns");
  return spec;
}

function declareFunction(kind, definition, handler) {
  if (typeof definition === "function" && handler === undefined) {
    handler = definition;
    definition = {};
  }
  if (!isObject(definition) || typeof handler !== "function") {
    throw new TypeError(`${kind}({ args, returns, errors }, handler): a handler is missing`);
  }
  const own = kind === "mutation" ? ["retentionMs"] : [];
  refuseUnknown(definition, ["args", "returns", "errors", "allow", "internal", ...own], kind);
  const { allow, retentionMs } = definition;
  if (retentionMs !== undefined && !(Number.isSafeInteger(retentionMs) && retentionMs >= 1000)) {
    throw new TypeError("mutation: retentionMs must be a whole number of milliseconds, at least 1000");
  }
  const spec = { kind, retentionMs, ...signatureOf(kind, definition) };
  const made = Object.freeze({ [KIND]: kind, spec: Object.freeze(spec), handler, allow, clean: argumentCleaner(spec.args) });
  if (!sealed) declaredFunctions.push(made);
  return made;
}

/** Declares a query: `(db, args) => value`. It cannot write. */
export function query(definition, handler) {
  checkArity("query(definition, handler)", [...arguments], 2);
  return declareFunction("query", definition, handler);
}

/** Declares a mutation: `(tx, args) => value`. */
export function mutation(definition, handler) {
  checkArity("mutation(definition, handler)", [...arguments], 2);
  return declareFunction("mutation", definition, handler);
}

/** Declare timers, cron schedules and queues. */
export const { timer, cron, queue } = jobDeclarations({
  refuseUnknown,
  payloadOf(fields = {}, where) {
    if (fields instanceof Type) throw new TypeError(`${where} must be an object of types, as in { data: t.json() }`);
    return { type: "record", fields: fieldsOf(fields, where) };
  },
  register(job, where) {
    if (sealed) throw new TypeError(`${where} must be declared at the top level of the module`);
    declaredJobs.push({ ...job, clean: argumentCleaner(job.payload) });
  },
});

/** Declare actions, HTTP endpoints, and the settings that they read. */
export const { action, endpoint, secret, variable } = actionDeclarations({
  refuseUnknown,
  signatureOf,
  ignore: (why) => problems.push(why),
  register(made, where) {
    if (sealed) throw new TypeError(`${where} must be declared at the top level of the module`);
    (made.handler ? declaredFunctions : declaredVariables).push(made);
  },
});

/** Declares a kind of file, and the table of its rows. */
export const files = fileDeclaration({ t, table, refuseUnknown, register: (kind) => declaredFiles.push(kind) });

/** Declares a migration: `(row, tx) => changes` runs once for each existing row, in every partition. */
export function migration(name, table, handler) {
  if (typeof name !== "string" || typeof handler !== "function" || arguments.length !== 3) {
    throw new TypeError("expected migration(name, table, (row, tx) => changes)");
  }
  if (!/^[A-Za-z][\w-]{0,63}$/.test(name)) {
    throw new TypeError("migration(name, …): use at most 64 letters, digits, hyphens and underscores, starting with a letter");
  }
  if (sealed) throw new TypeError(`migration ${name} must be declared at the top level of the module`);
  declaredMigrations.push({ name, table: String(table?.name ?? table), handler });
  return Object.freeze({ name });
}

/** Does nothing: a bundle that names `Intl` has it. */
export function enableIntl() {}

class Fault extends Error {
  constructor(code, { data, message } = {}) {
    super(message ?? code);
    this.name = "Fault";
    this.code = code;
    this.data = data;
  }
  get [KIND]() {
    return "fault";
  }
}

/** A fault for the caller: `throw fault("sold-out", { data })`. Declare it in `errors`. */
export function fault(code, options = {}) {
  if (typeof code !== "string") throw new TypeError("fault(code): the code must be a string");
  if (arguments.length > 2 || typeof options === "number") {
    console.warn(`fault("${code}", …) takes one { data, message } object; declare the status in errors`);
  }
  if (typeof options === "string") return new Fault(code, { message: options });
  const unknown = Object.keys(options).filter((key) => key !== "data" && key !== "message");
  // It is on the way to a client: better without them than as another error.
  if (unknown.length > 0) console.warn(`fault("${code}", …) takes data and message, not ${unknown}`);
  return new Fault(code, options);
}
fault.throw = (...args) => {
  throw fault(...args);
};
Object.freeze(fault);

/** What has been declared; for the node. Nothing can be declared afterwards. */
export function declared() {
  sealed = true;
  return {
    tables: declaredTables,
    values: declaredValues,
    functions: declaredFunctions,
    jobs: declaredJobs,
    variables: declaredVariables,
    migrations: declaredMigrations,
    files: declaredFiles,
    get problems() {
      return [...problems, ...idleRules(declaredValues)];
    },
  };
}
