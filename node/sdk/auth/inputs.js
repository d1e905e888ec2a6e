// Keeps users from setting the additional fields that claims may come from.

import { APIError, createAuthMiddleware } from "better-auth/api";

/** @import { DBFieldAttribute } from "@better-auth/core/db" */
/** @import { BetterAuthOptions, BetterAuthPlugin } from "better-auth" */
/** @import { Unchecked } from "./where.js" */

/** An application may declare these again, but users always set them. */
const PROFILE = ["name", "email", "image"];
/** The organization plugin's routes that take additional fields, with their model and the part of the body that has them. */
const ORGANIZATION_ROUTES = [
  { path: "/organization/create", model: "organization" },
  { path: "/organization/update", model: "organization", part: "data" },
  { path: "/organization/invite-member", model: "invitation" },
  { path: "/organization/create-team", model: "team" },
  { path: "/organization/update-team", model: "team", part: "data" },
  { path: "/organization/create-role", model: "organizationRole", part: "additionalFields" },
  { path: "/organization/update-role", model: "organizationRole", part: "data" },
];

/**
 * The additional fields of a model that do not say whether users may set them.
 * @type {(model?: { additionalFields?: Record<string, DBFieldAttribute> }) => [string, DBFieldAttribute][]}
 */
export const guardedFields = (model) => Object.entries(model?.additionalFields ?? {}).filter(([name, { input }]) => typeof input !== "boolean" && !PROFILE.includes(name));

/** @type {(model: string, name: string) => APIError} */
const notAllowed = (model, name) =>
  new APIError("BAD_REQUEST", { code: "FIELD_NOT_ALLOWED", message: `Users cannot set the field '${name}'. To let them, write input: true in the ${model}'s additionalFields.${name}` });

/**
 * The plugin and the options that refuse an additional field without `input: true`, for one request.
 * better-auth's own `input: false` would also shut out providers' profiles, hooks and the server API.
 * A router's middleware sees only requests from users, and their bodies before any hook has changed them.
 * @param {BetterAuthOptions} options The application's.
 * @param {Unchecked} organizationPlugin
 */
export function inputGuard(options, organizationPlugin) {
  /** @type {string[]} */
  let sent = [];
  const noteBody = createAuthMiddleware(async ({ body }) => {
    sent = Object.keys(body ?? {});
  });

  /**
   * Every route that takes fields of a user or a session runs their validators, also a route of an unknown plugin.
   * @param {"user" | "session"} model
   */
  function withValidators(model) {
    const fields = guardedFields(options[model]).map(([name, { validator, transform }]) => {
      const validate = (/** @type {Unchecked} */ value) => {
        if (sent.includes(name)) throw notAllowed(model, name);
        return validator?.input?.["~standard"].validate(value) ?? { value: transform?.input ? transform.input(value) : value };
      };
      return [name, { validator: { input: { "~standard": { validate } } } }];
    });
    return fields.length > 0 ? { additionalFields: Object.fromEntries(fields) } : undefined;
  }

  // These routes run no validators.
  const organizationChecks = ORGANIZATION_ROUTES.flatMap(({ path, model, part }) =>
    guardedFields(organizationPlugin?.options?.schema?.[model]).map(([name]) => ({
      path,
      middleware: createAuthMiddleware(async ({ body }) => {
        if (Object.hasOwn(Object(part ? body?.[part] : body), name)) throw notAllowed(model, name);
      }),
    })),
  );

  return {
    /** @type {BetterAuthPlugin} */
    plugin: { id: "flower-input", middlewares: [{ path: "/**", middleware: noteBody }, ...organizationChecks] },
    options: { user: withValidators("user"), session: withValidators("session") },
  };
}
