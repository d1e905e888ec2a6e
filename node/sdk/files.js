// The declaration of a kind of file. The public types are in files.d.ts.

const MAX_BYTES = 5 * 2 ** 30;
const MEDIA_TYPE = /^[a-z0-9][\w!#$&^.+-]*\/([a-z0-9][\w!#$&^.+-]*|\*)$/;

/**
 * Creates `files` from the helpers of index.js.
 * @param {object} sdk
 * @param {Record<"text" | "int" | "time", (...args: number[]) => { optional(): object }>} sdk.t
 * @param {(name: string, fields: object, options: object) => object} sdk.table
 * @param {(options: object, known: string[], where: string) => void} sdk.refuseUnknown
 * @param {(kind: object) => void} sdk.register
 */
export function fileDeclaration({ t, table, refuseUnknown, register }) {
  /** @type {(name: unknown, options: Record<string, unknown>, ...rest: unknown[]) => object} */
  return (name, options, ...rest) => {
    if (typeof name !== "string" || typeof options !== "object" || options === null || rest.length > 0) {
      throw new TypeError("expected files(name, { maxBytes, types, upload, read, fields, indexes })");
    }
    const where = `files ${name}`;
    refuseUnknown(options, ["maxBytes", "types", "upload", "read", "fields", "indexes", "expires"], where);
    const { maxBytes, types, upload, read, fields = {}, ...tableOptions } = options;
    if (typeof maxBytes !== "number" || !Number.isInteger(maxBytes) || maxBytes < 1 || maxBytes > MAX_BYTES) {
      throw new TypeError(`${where}: maxBytes must be an integer from 1 to ${MAX_BYTES}`);
    }
    const isType = (/** @type {unknown} */ type) => typeof type === "string" && MEDIA_TYPE.test(type.toLowerCase());
    if (types !== undefined && !(Array.isArray(types) && types.length > 0 && types.every(isType))) {
      throw new TypeError(`${where}: types must list media types, as in ["application/pdf", "image/*"]; omit it to allow all`);
    }
    /** @param {"upload" | "read"} access */
    const allowOf = (access) => {
      const rule = options[access];
      if (rule === undefined || rule === "anyone" || rule === "users") return rule;
      if (typeof rule === "function" && Object.getPrototypeOf(rule) === Object.getPrototypeOf(isType)) return "rule";
      throw new TypeError(`${where}: ${access} must be "anyone", "users" or a synchronous function (caller, file, db) => boolean`);
    };
    const own = {
      name: t.text(255),
      type: t.text(),
      size: t.int(0),
      sha256: t.text(),
      owner: t.text().optional(),
      createdAt: t.time(),
    };
    if (typeof fields !== "object" || fields === null || Object.getPrototypeOf(fields) !== Object.prototype) {
      throw new TypeError(`${where}: fields must be an object of types`);
    }
    const taken = Object.keys(own).find((field) => field in fields);
    if (taken) throw new TypeError(`${where}: every file has the field '${taken}'; remove it from fields`);
    if (options.expires === "createdAt") throw new TypeError(`${where}: files would expire as soon as they are created; add a time field for expires`);
    const lowercase = /** @type {string[] | undefined} */ (types)?.map((type) => type.toLowerCase());
    const spec = { maxBytes, types: lowercase, upload: allowOf("upload"), read: allowOf("read") };
    const declared = table(name, { ...own, ...fields }, tableOptions);
    register({ name, spec, upload, read, expires: options.expires });
    return declared;
  };
}
