// Types of `@flower/auth`.

import type { Action, Caller, Context, Db, Declared, Endpoint, OptionalType, Table, Tx, Type } from "@flower/sdk";
import type { BetterAuthOptions, Session, User } from "better-auth";

/** At most `max` times in `window` seconds. */
export interface Limit {
  window: number;
  max: number;
}

/** A mail to one user. */
export interface Mail {
  /** `verify-email`, `reset-password`, or a name of your own. */
  kind: string;
  to: string;
  subject: string;
  /** The body, as plain text. */
  text: string;
  /** The link in the body. */
  url?: string;
}

/** The options of better-auth, except those that Flower sets. */
export type LibraryOptions = Omit<BetterAuthOptions, "database" | "secondaryStorage" | "baseURL" | "basePath" | "secret">;

/** The options that Flower adds. */
export interface FlowerOptions {
  /** Where the routes are served; `/api/auth` by default. */
  path?: string;
  /** Further options for each request, such as those with secrets. They cannot add tables or fields. */
  configure?(ctx: Context, tools: { mail(mail: Mail): Promise<void> }): LibraryOptions | Promise<LibraryOptions>;
  /** Delivers a mail, in a scheduled action. It is retried if it throws. */
  sendMail?(ctx: Context, mail: Mail): unknown;
  /** Further claims of a user's tokens, such as `partition`. Never use a field that users can edit. */
  claims?(ctx: Context, login: { user: User & Record<string, unknown>; session: Session & Record<string, unknown> }): object | Promise<object>;
  /** The lifetime of a token in seconds; 300 by default. */
  tokenExpiresIn?: number;
  /** Wrong passwords for one account; 10 in 15 minutes by default. */
  accountLimit?: Limit;
  /** Mails of one kind to one address; 5 in an hour by default. */
  mailLimit?: Limit;
}

export type Options = LibraryOptions & FlowerOptions;

/** The application must export the first four. */
export interface Logins {
  auth: Endpoint;
  authRead: Declared<"query">;
  authWrite: Declared<"mutation">;
  authMail: Action;
  /** An `allow` rule for partition `_`, which stops holding as soon as the token's session is revoked. */
  hasSession(caller: Caller, args: unknown, db: Db): boolean;
  /** Deletes all sessions of a user, in partition `_`, and returns their number. */
  revokeSessions(tx: Tx, userId: string): number;
}

/** Declares better-auth's tables and the functions that serve logins. */
export function flowerAuth(options?: Options): Logins;

/** The table of users, for the `Schema` interface. `authId` is the user's `caller.id`. */
export type AuthUserTable = Table<
  "authUser",
  { authId: Type<string>; name: Type<string>; email: Type<string>; emailVerified: Type<boolean>; image: OptionalType<string> },
  { byAuthId: { on: ["authId"]; unique: true }; byEmail: { on: ["email"]; unique: true } }
>;
