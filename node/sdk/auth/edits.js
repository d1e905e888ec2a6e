// Gives an administrator's change of a login row, as in the console, the rules and effects that it has through a route.

import { roleList, rolesOfPlugin } from "./member-rules.js";
import { isBanned } from "./sessions.js";
import { column } from "./tables.js";
import { find, findSpelling } from "./where.js";

/** @import { BetterAuthDBSchema } from "@better-auth/core/db" */
/** @import { BetterAuthPlugin } from "better-auth" */
/** @import { Row, Tx } from "@flower/sdk" */
/** @import { Entity, Origin, Rows } from "./rows.js" */
/** @import { Extension } from "./store.js" */
/** @import { Model } from "./tables.js" */

/**
 * By model and field, functions that return a value as a route would store it, or throw if a route would refuse it.
 * @typedef {Record<string, Record<string, ((value: string, entity: Entity, tx: Tx) => unknown) | undefined>>} FieldRules
 */

/** @param {string} text */
function address(text) {
  if (/^[^\s@]+@[^\s@]+$/.test(text.trim())) return text.trim().toLowerCase();
  throw new TypeError(`'${text}' is not an email address`);
}

/** @type {(text: string, known?: string[]) => string} */
function knownRoles(text, known) {
  const unknown = roleList(text).find((name) => known && !known.includes(name));
  if (unknown === undefined) return roleList(text).join();
  throw new TypeError(`there is no role '${unknown}'; use one of: ${known?.join(", ")}`);
}

/** @type {(schema: BetterAuthDBSchema, plugins: Map<string, BetterAuthPlugin>) => ((name: string) => unknown) | undefined} */
const usernameNormalizer = (schema, plugins) => (plugins.has("username") ? schema.user.fields.username.transform?.input : undefined);

/** @type {(rows: Rows, schema: BetterAuthDBSchema, plugins: Map<string, BetterAuthPlugin>) => FieldRules} */
function fieldRules(rows, schema, plugins) {
  const admin = plugins.get("admin");
  const userRoles = admin?.options?.roles && Object.keys(admin.options.roles);
  const user = { email: address, username: usernameNormalizer(schema, plugins), role: admin && ((/** @type {string} */ text) => knownRoles(text, userRoles)) };
  if (!plugins.has("organization")) return { user };

  const { names, isDynamic } = rolesOfPlugin(plugins.get("organization"));
  /** @type {(text: string, entity: Entity, tx: Tx) => string} */
  function role(text, { organizationId }, tx) {
    const defined = isDynamic ? rows.entities("organizationRole").find(tx, { organizationId }) : [];
    return knownRoles(text, [...names, ...defined.map((own) => own.role)]);
  }
  return { user, member: { role }, invitation: { email: address, role }, organizationRole: { role: (text) => text.trim().toLowerCase() } };
}

/**
 * Throws if an edit has left rows that refer to none, as a foreign key would.
 * @type {(tx: Tx, rows: Rows, model: Model, before: Row) => void}
 */
function checkReferences(tx, rows, model, before) {
  const after = tx[model.table].get(before.id);
  if (after.authId !== before.authId) throw new TypeError("authId cannot change, because tokens and other rows name it");
  for (const target of rows.models) {
    for (const { model: name, field, to } of target.referrers) {
      const value = after[column(field)];
      if (rows.modelOf(name) !== model || value === undefined || value === before[column(field)]) continue;
      if (find(tx, target, { where: [{ field: to, value }], limit: 1 }).length === 0) throw new TypeError(`${field} must be the ${column(to)} of a row of ${target.table}`);
    }
  }
}

/**
 * The rules that better-auth applies before it writes, and the store therefore lacks.
 * @type {(rows: Rows, schema: BetterAuthDBSchema, plugins: Map<string, BetterAuthPlugin>) => Extension}
 */
export function editExtension(rows, schema, plugins) {
  const rules = fieldRules(rows, schema, plugins);
  return {
    correctEdit(tx, model, row) {
      checkReferences(tx, rows, model, row);
      const entities = rows.entities(model.key);
      const before = entities.of(row);
      const after = entities.of(tx[model.table].get(row.id));
      const isChanged = (/** @type {string} */ field) => after[field] !== undefined && after[field] !== before[field];
      for (const [field, rule] of Object.entries(rules[model.key] ?? {})) {
        if (rule && isChanged(field)) entities.update(tx, after, { [field]: rule(after[field], after, tx) });
      }
      // This moves the row's deletion too.
      if (model.expires && isChanged("expiresAt")) entities.update(tx, after, { expiresAt: after.expiresAt });
      const { organizationId, userId } = after;
      if (model.key === "member" && ["organizationId", "userId"].some(isChanged) && entities.find(tx, { organizationId, userId }, 2).length > 1) {
        throw new TypeError("the user is already a member of this organization");
      }
    },
  };
}

/**
 * The node inserts and imports rows without this package, so an address or a username may have capitals.
 * better-auth looks for it in lowercase. This finds it anyway, and corrects it when its user signs in.
 * @type {(rows: Rows, schema: BetterAuthDBSchema, plugins: Map<string, BetterAuthPlugin>) => Extension}
 */
export function capitalsExtension(rows, schema, plugins) {
  const users = rows.entities("user");
  const names = usernameNormalizer(schema, plugins)?.("A") === "a" ? ["email", "username"] : ["email"];
  return {
    rewrite: (db, model, clause) =>
      model.key === "user" && (clause.operator ?? "eq") === "eq" && names.map(users.field).includes(clause.field) ? { ...clause, value: findSpelling(db, model, clause) } : clause,
    observe(tx, { key, before, after }) {
      const [user] = key === "session" && after && !before ? users.find(tx, { id: after.userId }) : [];
      for (const name of names) {
        const lowercase = { [name]: user?.[name]?.toLowerCase() };
        if (lowercase[name] !== user?.[name] && users.find(tx, lowercase).length === 0) users.update(tx, user, lowercase);
      }
    },
  };
}

/**
 * Returns the function through which the node's `__tables.write` changes existing rows.
 * @param {Rows} rows
 * @param {Extension[]} extensions
 * @param {(tx: Tx, model: Model, row: Row, origin: Origin) => void} remove
 * @returns {(tx: Tx, table: string, write: { op: string, id: string }, apply: () => void) => void}
 */
export const editor = (rows, extensions, remove) => (tx, table, { op, id }, apply) => {
  const model = rows.modelOfTable(table);
  const before = model && tx[table].get(id);
  if (!model || !before) return apply();
  const origin = { id: tx.uuid(), isEdit: true };
  if (op === "delete") return remove(tx, model, before, origin);
  apply();
  for (const { correctEdit } of extensions) correctEdit?.(tx, model, before);
  const after = rows.entities(model.key).of(rows.changed(tx, model, id, before, origin));
  if (model.key !== "user" || !isBanned(tx, after)) return;
  const sessions = rows.entities("session");
  for (const session of sessions.find(tx, { userId: after.id })) sessions.remove(tx, session, origin);
};
