// Types of `@flower/auth`.

import type { Action, Caller, Context, Db, Declared, Endpoint, OptionalType, Table, Tx, Type } from "@flower/sdk";
import type { Auth, BetterAuthOptions, Session, User } from "better-auth";

/** At most `max` times in `window` seconds. */
export interface Limit {
  window: number;
  max: number;
}

/** A mail to one user. */
export interface Mail {
  /** `verify-email`, `reset-password`, `invitation`, or a name of your own. */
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

/** The fields that an organization has as a tenant. Users cannot set them. */
export interface TenantFields {
  /** The name of its partition. */
  partition: string;
  /** Tokens grant the partition once it is `ready`. */
  partitionState: "new" | "creating" | "ready" | "deleting";
  /** The end of the grace period, once it has been deleted. */
  deleteAt?: Date | null;
}

/** An organization whose partition has just been created. */
export interface NewTenant {
  organization: { id: string; name: string; slug: string; partition: string } & Record<string, unknown>;
  /** Its first member; null if they have already deleted their account. */
  creator: { id: string; name: string; email: string } | null;
}

/** How organizations become tenants. */
export interface TenantOptions {
  /** The quota of each new partition; none by default. */
  quota?: { storedBytes?: number; fileBytes?: number; callsPerSecond?: number; watches?: number };
  /** Writes the first rows of a partition, exactly once. */
  setup?(tx: Tx, tenant: NewTenant): unknown;
  /** The grace period of a deletion in seconds; 30 days by default. */
  deleteAfter?: number;
  /** Mails each invitation, as a link to this path or URL with the parameter `invitation`. */
  invitationPage?: string;
  /** The partition of an organization from before this option, if it has one. Never use a field that users can edit. */
  existingPartition?(organization: { id: string } & Record<string, unknown>): string | undefined;
  /** Keeps a copy of each organization's members in the table `authTenantMember` of its partition. */
  members?: boolean;
}

/** An organization that an action manages. The plugin's hooks do not run for these methods. */
export interface ManagedOrganization {
  id: string;
  name: string;
  slug: string;
  /** Null only for an organization from before the option `tenants`, until a member opens it. */
  partition: string | null;
  /** Replaces a member's roles. It throws for an unknown role or member, and if no owner would remain. */
  setRole(userId: string, role: string | string[]): Promise<void>;
  /** Returns false if the user is not a member. It throws if no owner would remain. */
  removeMember(userId: string): Promise<boolean>;
  /** Ends the members' access, and starts the grace period. */
  delete(): Promise<void>;
  /** Returns false if the grace period has ended. */
  cancelDeletion(): Promise<boolean>;
}

/** The options that Flower adds. */
export interface FlowerOptions {
  /** Where the routes are served; `/api/auth` by default. */
  path?: string;
  /** Further options for each request, such as those with secrets. They cannot add tables or fields. */
  configure?(ctx: Context, tools: { mail(mail: Mail): Promise<void> }): LibraryOptions | Promise<LibraryOptions>;
  /** Delivers a mail, in a scheduled action. It is retried if it throws. */
  sendMail?(ctx: Context, mail: Mail): unknown;
  /** Further claims of a user's tokens, such as `partition`. Users choose their name, and fields with `input: true`. */
  claims?(ctx: Context, login: { user: User & Record<string, unknown>; session: Session & Record<string, unknown> }): object | Promise<object>;
  /** The lifetime of a token in seconds; 300 by default. */
  tokenExpiresIn?: number;
  /** Wrong passwords for one account; 10 in 15 minutes by default. */
  accountLimit?: Limit;
  /** Mails of one kind to one address; 5 in an hour by default. */
  mailLimit?: Limit;
  /** Gives each organization of the `organization` plugin a partition, and its members tokens for it. */
  tenants?: boolean | TenantOptions;
}

export type Options = LibraryOptions & FlowerOptions;

/** The application must export the first four, and with `tenants` the fifth. */
export interface Logins<Api = Auth["api"]> {
  auth: Endpoint;
  authRead: Declared<"query">;
  authWrite: Declared<"mutation">;
  authMail: Action;
  /** Creates and deletes the partitions of organizations. Without arguments, it reports those that do not match. */
  authTenants: Action;
  /** Calls better-auth's server API. Outside partition `_`, the action needs `managesPartitions`. */
  authApi<Result>(ctx: Context, use: (api: Api) => Result | Promise<Result>): Promise<Result>;
  /** Opens a tenant's organization without a session, or throws. Outside partition `_`, the action needs `managesPartitions`. */
  manageOrganization(ctx: Context, which: { id: string } | { partition: string }): Promise<ManagedOrganization>;
  /** Returns a rule that holds for a member with one of these roles in the partition of the call. */
  hasRole(...roles: string[]): (caller: Caller | null) => boolean;
  /** An `allow` rule for partition `_`, which stops holding as soon as the token's session is revoked. It refuses guests. */
  hasSession(caller: Caller, args: unknown, db: Db): boolean;
  /** Deletes all sessions of a user, in partition `_`, and returns their number. */
  revokeSessions(tx: Tx, userId: string): number;
}

/** Declares better-auth's tables and the functions that serve logins. */
export function flowerAuth<Plugins extends NonNullable<Options["plugins"]> = []>(
  options?: Options & { plugins?: Plugins },
): Logins<Auth<{ plugins: Plugins }>["api"]>;

/** The table of users, for the `Schema` interface. `authId` is the user's `caller.id`. */
export type AuthUserTable = Table<
  "authUser",
  { authId: Type<string>; name: Type<string>; email: Type<string>; emailVerified: Type<boolean>; image: OptionalType<string> },
  { byAuthId: { on: ["authId"]; unique: true }; byEmail: { on: ["email"]; unique: true } }
>;

/** The table that `tenants.members` fills, for the `Schema` interface. `userId` is the member's `caller.id`. */
export type AuthTenantMemberTable = Table<
  "authTenantMember",
  { userId: Type<string>; name: Type<string>; email: Type<string>; image: OptionalType<string>; roles: Type<readonly string[]> },
  { byUserId: { on: ["userId"]; unique: true } }
>;
