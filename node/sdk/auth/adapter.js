// better-auth's database adapter. It sends each operation to the functions of store.js.

import { createAdapterFactory } from "@better-auth/core/db/adapter";

/** @import { Unchecked } from "./where.js" */

/**
 * Runs `authRead` and `authWrite`.
 * @typedef {{ read(args: object): Promise<Unchecked>, write(args: object): Promise<Unchecked> }} Store
 */

/** @type {(value: unknown) => unknown} */
const toMs = (value) => (value instanceof Date ? value.getTime() : Array.isArray(value) ? value.map(toMs) : value);

/**
 * Converts the arguments of an operation to JSON. A clause without a value matches nothing.
 * @param {Unchecked} args
 */
function encode({ where = [], ...rest }) {
  const clauses = where.map((/** @type {Unchecked} */ clause) => (clause.value === undefined ? { ...clause, operator: "in", value: [] } : clause));
  return JSON.parse(JSON.stringify({ ...rest, where: clauses }));
}

/** @param {Store} store */
export function flowerAdapter(store) {
  /** @type {(op: string, args: object) => Promise<Unchecked>} */
  const write = (op, args) => store.write(encode({ op, ...args }));
  return createAdapterFactory({
    config: {
      adapterId: "flower",
      adapterName: "Flower",
      supportsJSON: true,
      supportsArrays: true,
      supportsNumericIds: false,
      // A transaction cannot span the steps of an action.
      transaction: false,
      customTransformInput: ({ data, fieldAttributes }) => (fieldAttributes.type === "date" ? toMs(data) : data),
      customTransformOutput: ({ data, fieldAttributes }) => (fieldAttributes.type === "date" && typeof data === "number" ? new Date(data) : data),
    },
    adapter({ getFieldName }) {
      /** @type {(args: Unchecked) => Promise<Unchecked[]>} */
      async function findMany({ model, modelKey = model, where, select, sortBy, offset, limit, join = {} }) {
        const named = (/** @type {string} */ field) => getFieldName({ model: modelKey, field });
        const joins = Object.entries(join).map(([model, { on, limit, relation }]) => ({ model, ...on, limit, isSingle: relation === "one-to-one" }));
        const order = sortBy && { ...sortBy, field: named(sortBy.field) };
        const records = await store.read(encode({ op: "find", model, where, sortBy: order, offset, limit, joins }));
        if (!select?.length) return records;
        const kept = [...select.map(named), ...Object.keys(join)];
        return records.map((/** @type {Unchecked} */ record) => Object.fromEntries(kept.map((field) => [field, record[field]])));
      }
      return {
        findMany,
        findOne: async (args) => (await findMany({ ...args, limit: 1 }))[0] ?? null,
        count: ({ model, where }) => store.read(encode({ op: "count", model, where })),
        create: ({ model, data }) => write("create", { model, data }),
        update: ({ model, where, update }) => write("update", { model, where, set: update }),
        updateMany: ({ model, where, update }) => write("updateMany", { model, where, set: update }),
        async delete({ model, where }) {
          if (where.length > 0) await write("deleteMany", { model, where });
        },
        deleteMany: ({ model, where }) => write("deleteMany", { model, where }),
        consumeOne: ({ model, where }) => write("consumeOne", { model, where }),
        incrementOne: ({ model, where, increment, set }) => write("incrementOne", { model, where, increment, set }),
      };
    },
  });
}
