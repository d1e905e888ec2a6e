// Reads the secrets, and ends all sessions and links when the current one changes. better-auth ends
// only those that it signs, which leaves bearer tokens and reset links.

import { secret } from "@flower/sdk";
import { isDevKey, parseKey } from "./tokens.js";

/** @import { Context } from "@flower/sdk" */
/** @import { Notes } from "./notes.js" */
/** @import { Origin } from "./rows.js" */
/** @import { Extension } from "./store.js" */
/** @import { Unchecked } from "./where.js" */

/** @typedef {ReturnType<ReturnType<typeof declareSecrets>>} Secrets */

const MIN_LENGTH = 32;
/** The models whose rows end with the secret. */
const BOUND = ["session", "verification"];
/** A secret's note outlasts its rows by up to this long, so that few sign-ins write it. */
const MARGIN_MS = 12 * 3_600_000;
/** Sorts after every row id. */
const AFTER_ALL = "~";

/** @param {string} text */
function parseVersions(text) {
  const versions = text.split(",").map((entry) => {
    const [, version, value = ""] = /^(\d{1,9}):(\S+)$/.exec(entry.trim()) ?? [];
    if (value.length >= MIN_LENGTH) return { version: Number(version), value };
    throw new Error(`BETTER_AUTH_SECRETS must be like 2:NEWER,1:OLDER, with ${MIN_LENGTH} random characters or more in each secret`);
  });
  // A new secret at the end would be ignored, and end no session.
  if (versions.every(({ version }, index) => index === 0 || version < versions[index - 1].version)) return versions;
  throw new Error("the versions in BETTER_AUTH_SECRETS must descend, as in 2:NEWER,1:OLDER");
}

/** Declares the secrets, and returns a function that reads them. */
export function declareSecrets() {
  const first = secret("BETTER_AUTH_SECRET");
  const signingKey = secret("BETTER_AUTH_SIGNING_KEY");
  const later = secret("BETTER_AUTH_SECRETS", { optional: true });
  return (/** @type {Context} */ ctx) => {
    const legacySecret = first.get(ctx).trim();
    if (legacySecret.length < MIN_LENGTH) throw new Error(`BETTER_AUTH_SECRET needs ${MIN_LENGTH} random characters or more`);
    const key = parseKey(signingKey.get(ctx));
    const list = later.get(ctx)?.trim();
    const versions = list ? parseVersions(list) : undefined;
    const keys = new Map(versions?.map(({ version, value }) => [version, value]));
    const encryptionKey = versions ? { keys, currentVersion: versions[0].version, legacySecret } : legacySecret;
    return { secret: legacySecret, versions, encryptionKey, key, isDev: isDevKey(key) };
  };
}

/**
 * Each secret has a note with the id of the first row that was written under it. Earlier rows are hidden.
 * @type {(notes: Notes) => Extension}
 */
export function secretExtension(notes) {
  /** @type {(db: Unchecked, origin: Origin) => { first: string, rowId?: string, expiresAt?: number }} */
  function noteOf(db, { secret, isRotated }) {
    const all = notes.list(db, "secret", "");
    // Rows from before any note are taken to be those of BETTER_AUTH_SECRET.
    return { first: all.length > 0 || isRotated ? AFTER_ALL : "", ...all.find((note) => note.secret === secret) };
  }
  return {
    filter(db, { key }, origin) {
      if (!origin.secret || !BOUND.includes(key)) return undefined;
      const { first } = noteOf(db, origin);
      return (row) => row.id >= first;
    },
    observe(tx, { key, after, origin }) {
      if (!origin.secret || !BOUND.includes(key) || !after) return;
      const note = noteOf(tx, origin);
      if ((note.expiresAt ?? 0) >= after.expiresAt) return;
      if (note.rowId) notes.remove(tx, note);
      const first = note.first === AFTER_ALL ? after.rowId : note.first;
      notes.add(tx, "secret", "", { secret: origin.secret, first }, after.expiresAt + MARGIN_MS);
    },
  };
}
