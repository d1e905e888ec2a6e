// Types of `@flower/sdk`, for editors and for `tsc --noEmit`. The node provides the module.

import type { FileMethods, FileTable } from "./files.js";

export { type FileFields, type FileRule, type Files, files } from "./files.js";

declare const table_: unique symbol;
declare const optional_: unique symbol;
declare const derived_: unique symbol;
declare const default_: unique symbol;
declare const input_: unique symbol;

/** A row id. Ids are strings that sort in commit order. */
export type Id<Name extends string = string> = string & { readonly [table_]?: Name };

/** A type of a field, an argument or a result. */
export interface Type<Value> {
  /** May be absent. Null counts as absent, so a handler never gets it. */
  optional(): OptionalType<Value>;
  /** May be absent or null, as an argument that clears a field. A row stores the null only within a record or a list. */
  nullable(): OptionalType<Value | null>;
  /** May be left out or null in input, and then has this value. */
  default(value: Exclude<Value, undefined>): DefaultType<Exclude<Value, undefined>>;
  /** Renames a field of a table. Older rows read under the new name at once, and are then rewritten. */
  renamedFrom(name: string): this;
  readonly spec: object;
}
/** A type that also accepts other input, such as a `Date` for a time. */
export interface ConvertingType<Value, Input> extends Type<Value> {
  readonly [input_]: Input;
  optional(): OptionalType<Value> & { readonly [input_]: Input };
  nullable(): OptionalType<Value | null> & { readonly [input_]: Input | null };
  default(
    value: Exclude<Value, undefined> | Input,
  ): DefaultType<Exclude<Value, undefined>> & { readonly [input_]: Input };
}
/** A type with a default. */
export interface DefaultType<Value> extends Type<Value> {
  readonly [default_]: true;
}
/** A type whose value may be absent. */
export interface OptionalType<Value> extends Type<Value | undefined> {
  readonly [optional_]: true;
}
/** Types by name. */
export type Fields = Record<string, Type<any>>;

type OptionalKeys<F extends Fields> = {
  [K in keyof F]: F[K] extends OptionalType<any> ? K : never;
}[keyof F];
type ValueOf<T> = T extends OptionalType<infer V>
  ? Exclude<V, undefined>
  : T extends Type<infer V>
    ? V
    : never;
/** The object type described by a set of fields. */
export type ObjectOf<F extends Fields> = {
  [K in Exclude<keyof F, OptionalKeys<F>>]: ValueOf<F[K]>;
} & {
  [K in OptionalKeys<F>]?: ValueOf<F[K]> | undefined;
};

type InputValue<T> = T extends { readonly [input_]: infer I } ? I : ValueOf<T>;
type Omittable<F extends Fields> = {
  [K in keyof F]: F[K] extends OptionalType<any> | DefaultType<any> ? K : never;
}[keyof F];
/** The input that a set of fields accepts: defaults may be left out, and times may be dates. */
export type InputOf<F extends Fields> = {
  [K in Exclude<keyof F, Omittable<F>>]: InputValue<F[K]>;
} & {
  [K in Omittable<F>]?: InputValue<F[K]> | undefined;
};

/** What a write accepts for a row. Null removes an optional field, and gives a field its default. */
type RowInput<F extends Fields> = {
  [K in Exclude<keyof F, Omittable<F>>]: InputValue<F[K]>;
} & {
  [K in Omittable<F>]?: InputValue<F[K]> | null | undefined;
};

/** The fields of an update: each may be absent, and those that a row can do without may be null. */
export type PartialFields<F extends Fields> = {
  [K in keyof F]: K extends Omittable<F>
    ? OptionalType<ValueOf<F[K]> | null> & { readonly [input_]: InputValue<F[K]> | null }
    : OptionalType<ValueOf<F[K]>> & { readonly [input_]: InputValue<F[K]> };
};

/** The types of fields, arguments and results. */
export const t: {
  /** The id of a row in the given table. Whether the row exists is not checked. */
  id<Name extends string>(
    table: Name | Table<Name, any, any>,
    options?: {
      /** What deleting that row does to this one. `clear` needs an optional field or a list. */
      onDelete: "restrict" | "cascade" | "clear";
    },
  ): Type<Id<Name>>;
  /** A string of at most `max` UTF-16 code units. */
  text(max?: number): Type<string>;
  /** An integer from `min` to `max` inclusive, within ±(2^53 - 1). */
  int(min?: number, max?: number): Type<number>;
  /** A finite number. */
  number(): Type<number>;
  bool(): Type<boolean>;
  /** Milliseconds since 1970. A `Date` is accepted and converted. */
  time(): ConvertingType<number, number | Date>;
  /** Any JSON. */
  json(): Type<any>;
  /** The lease of a claimed queue message. */
  lease(): Type<Lease>;
  /** One of the given strings. */
  oneOf<const Values extends readonly string[]>(...values: Values): Type<Values[number]>;
  /** An array of at most `max` items. */
  list<Item, Input = Item>(
    item: Type<Item> & { readonly [input_]?: Input },
    max?: number,
  ): ConvertingType<Item[], Input[]>;
  /** Any of the given types. The first one that fits applies. */
  union<Members extends readonly Type<any>[]>(
    ...members: Members
  ): ConvertingType<ValueOf<Members[number]>, InputValue<Members[number]>>;
  /** An object with exactly these fields. */
  record<F extends Fields>(fields: F): ConvertingType<ObjectOf<F>, InputOf<F>>;
  /** The arguments of an update, for `patch`. No default applies, and null for a required field counts as absent. */
  partial<F extends Fields>(fields: F): PartialFields<F>;
  optional<Value>(type: Type<Value>): OptionalType<Value>;
};

/** The fields of an ordered index, where `id` is implicitly the last, or of a text index. */
export type Index<F extends Fields> =
  | readonly (keyof F & string)[]
  | {
      readonly on: readonly (keyof F & string)[];
      /** Rejects a second row with the same values. Absent values never conflict. */
      readonly unique?: boolean;
      /** Maintains `count()` for every prefix of the fields. */
      readonly count?: boolean;
      /** Maintains `count()` and the `sum()` of these fields for every prefix. */
      readonly sum?: readonly (keyof F & string)[];
    }
  | {
      /** The text fields to search, or their weights from 1 to 100. */
      readonly search: readonly (keyof F & string)[] | { readonly [K in keyof F]?: number };
      /** Fields that every search must give a value for. */
      readonly on?: readonly (keyof F & string)[];
      /** Rebuilds an index from release 0.2.0 with the tokenizer that new indexes get. */
      readonly tokenizer?: 2;
    };

/** A declared table. */
export interface Table<
  Name extends string,
  F extends Fields,
  Indexes extends Record<string, Index<F>>,
> {
  readonly name: Name;
  readonly [table_]: [F, Indexes];
}

/** Declares a table. Every row has an `id` besides its fields. */
export function table<
  const Name extends string,
  F extends Fields,
  const Indexes extends Record<string, Index<F>> = {},
>(
  name: Name,
  fields: F,
  options?: {
    indexes?: Indexes;
    /** A time field. A row is deleted soon after that time, and can be read until then. */
    expires?: { [K in keyof F & string]: NonNullable<ValueOf<F[K]>> extends number ? K : never }[keyof F & string];
  },
): Table<Name, F, Indexes>;

/** A row, including its id. Rows are frozen. */
export type Row<F extends Fields = any, Name extends string = string> = Readonly<ObjectOf<F>> & {
  readonly id: Id<Name>;
};

/** The row of a table: `RowOf<typeof orders>`. */
export type RowOf<T extends Table<any, any, any>> = T extends Table<infer Name, infer F, any> ? Row<F, Name> : never;

/** A row that a migration has not changed yet: `OldRow<typeof issues, { urgent?: boolean; priority?: number }>`. */
export type OldRow<T extends Table<any, any, any>, Before> = Without<RowOf<T>, keyof Before> & Readonly<Before>;

/**
 * Bounds on the last field of a range, at most one at each end. `null` stands for an absent value.
 * `undefined`, or `null` for a required field, means no bound. In a mutation it throws instead.
 */
export interface Between<Value> {
  gt?: Value | null;
  gte?: Value | null;
  lt?: Value | null;
  lte?: Value | null;
}

/**
 * Values for the leading fields of an index, without a gap. Only the last one may have bounds. `null`
 * matches the rows without the field. `undefined` throws, so that a missing owner cannot select every row.
 */
export type Where<R = any, On extends PropertyKey = string> = {
  [K in On]?: FieldOf<R, K> | null | Between<FieldOf<R, K>>;
};
type FieldOf<R, K> = K extends keyof R ? Bound<Exclude<R[K], undefined>> : any;
type Bound<V> = V extends readonly (infer Item)[] ? Bound<Item> : V extends number ? V | Date : V;
type On<I> = I extends readonly (infer Name extends string)[]
  ? Name
  : I extends { readonly on: readonly (infer Name extends string)[] }
    ? Name
    : never;

/** A lazy, ordered range of rows. Call `all`, `first` or `page` to get a value you can return. */
export interface Range<R = any> extends Iterable<R> {
  /** Reverses the order. */
  desc(): Range<R>;
  /** The rows that pass a test. Rejected rows still count toward the read limits. */
  filter<S extends R>(predicate: (row: R) => row is S): Range<S>;
  filter(predicate: (row: R) => unknown): Range<R>;
  /** At most `n` rows. The limit applies after the ordering, and `filter` must come before it. */
  take(n: number): Range<R>;
  /** Leaves out the first `n` rows. It does not read them, unless the range has a filter. */
  skip(n: number): Range<R>;
  first(): R | null;
  all(): R[];
  /** Counts the rows. It reads the whole range, unless the index maintains the count. */
  count(): number;
  /** Sums a numeric field or a function of each row. It reads the whole range, unless the index maintains the sum. */
  sum(what: string | ((row: R) => number)): number;
  /**
   * Returns up to `size` rows (default 50) and the cursor of the next page, or null at the end.
   * With `endCursor`, it returns all rows up to that cursor instead. With `maxScanned`, a filtered
   * page ends after examining that many rows, so it can be short or empty and still have a cursor.
   */
  page(options?: { cursor?: string | null; endCursor?: string | null; size?: number; maxScanned?: number }): {
    rows: R[];
    cursor: string | null;
  };
}

/** A table in a query. */
export interface Reader<R = any> {
  get(id: string): R | null;
  /** The rows in id order, which is insertion order. */
  range(where?: { id?: string | Between<string> }): Range<R>;
  all(): R[];
  count(): number;
}
/** An index in a query or mutation. */
export interface IndexReader<R = any, On extends PropertyKey = string> {
  range(where?: Where<R, On>): Range<R>;
}
/** An ordered index of a table. */
export interface TableIndexReader<R = any, On extends PropertyKey = string> extends IndexReader<R, On> {
  /**
   * The rows of several ranges, each once. The ranges give values for the same leading fields, and
   * the rows are ordered by the remaining ones.
   */
  merge(ranges: readonly Where<R, On>[]): Range<R>;
}
/** The maintained totals of the rows that have one value in a field. */
export interface Totals<Key = any, Summed extends string = string> {
  readonly key: Key;
  readonly count: number;
  readonly sums: { readonly [K in Summed]: number };
}
/** The values that an index has for a field: the items of a list, and null if it is absent or empty. */
type Indexed<V> = V extends undefined ? null : V extends readonly (infer Item)[] ? Item | null : V;
type IsValue<W, K> = K extends keyof W ? ([Exclude<W[K], Date | string | number | boolean | null>] extends [never] ? true : false) : false;
/** The first of an index's fields for which `W` has no value. */
type NextField<Fields, W> = Fields extends readonly [infer First, ...infer Rest]
  ? IsValue<W, First> extends true
    ? NextField<Rest, W>
    : First
  : never;
/** An index with `count` or `sum`. */
export interface TotalsReader<R = any, On extends readonly string[] = string[], Summed extends string = string> {
  /** The totals for each value of the first field that has bounds or is left out, in ascending order. */
  totals<W extends Where<R, On[number]> = {}>(where?: W): Totals<Indexed<R[NextField<On, W> & keyof R]>, Summed>[];
}
/** The lazy results of a search, best first. A page can be short and still have a cursor. */
export interface Search<R = any> extends Iterable<R>, Pick<Range<R>, "first" | "all"> {
  /** As for a range. A search limits what it examines by itself. */
  page(options?: { cursor?: string | null; endCursor?: string | null; size?: number }): { rows: R[]; cursor: string | null };
  /** At most `n` rows. */
  take(n: number): Search<R>;
}
type Equal<R, K> = FieldOf<R, K> | null;
/** A text index in a query or mutation. */
export interface TextReader<R = any, On extends PropertyKey = never> {
  /** The rows that contain every word, and whose fields have these values; `undefined` throws. The last word is a prefix. */
  search(
    text: string,
    ...where: [On] extends [never]
      ? [where?: { [K in Exclude<keyof R, "id">]?: Equal<R, K> }]
      : [where: { [K in On]: Equal<R, K> } & { [K in Exclude<keyof R, "id">]?: Equal<R, K> }]
  ): Search<R>;
  /** Like `search`, for the rows that contain any of the words. Rare words count for more. */
  searchAny: TextReader<R, On>["search"];
}
/** A table in a mutation. */
export interface Writer<R = any, Input = Without<R, "id">> extends Reader<R> {
  /** Inserts a row and returns its id. */
  insert(row: Input): R extends { readonly id: infer I } ? I : Id;
  /** Updates the given fields. Null clears one. It throws for a field that is `undefined`, and for a missing row. */
  patch(id: string, changes: Partial<Input>): void;
  /** Replaces all fields. Throws if the row does not exist. */
  replace(id: string, row: Input): void;
  /** Deletes a row, applies the `onDelete` rules that refer to it, and returns whether it existed. */
  delete(id: string): boolean;
}

/** Only an upload creates the row of a file, and the fields that describe its bytes never change. */
type FileWriter<R, Input> = Omit<Writer<R, Without<Input, "type" | "size" | "sha256" | "createdAt">>, "insert" | "replace">;

type Without<R, Names> = { [K in keyof R as K extends Names ? never : K]: R[K] };

/** A declared derived value. */
export interface Derived<Name extends string, K extends Fields, V, Index extends string = never> {
  readonly name: Name;
  readonly [derived_]: [K, V, Index];
}

/**
 * Augment this interface to give `db` and `tx` the types of your tables and derived values.
 * Otherwise they accept any name.
 *
 *     declare module "@flower/sdk" {
 *       interface Schema {
 *         tables: [typeof customers, typeof orders];
 *         derived: [typeof total];
 *       }
 *     }
 */
export interface Schema {}

type Indexes<R, I> = {
  readonly [X in keyof I]: I[X] extends { readonly search: object }
    ? TextReader<R, On<I[X]>>
    : TableIndexReader<R, On<I[X]> | "id"> & Counted<R, I[X]>;
};
type Counted<R, I> = I extends { readonly on: infer Fields extends readonly string[] } & ({ readonly count: true } | { readonly sum: object })
  ? TotalsReader<R, Fields, I extends { readonly sum: readonly (infer Summed extends string)[] } ? Summed : never>
  : unknown;
type Reading<T> = T extends Table<infer Name, infer F, infer I>
  ? Reader<Row<F, Name>> & Indexes<Row<F, Name>, I>
  : never;
type Writing<T> = T extends Table<infer Name, infer F, infer I>
  ? (T extends FileTable ? FileWriter<Row<F, Name>, RowInput<F>> : Writer<Row<F, Name>, RowInput<F>>) &
      Indexes<Row<F, Name>, I>
  : never;
type Value<D> = D extends Derived<any, infer K, infer V, infer Index>
  ? ValueReader<ObjectOf<K>, V> & {
      readonly [X in Index]: IndexReader<
        Readonly<ObjectOf<K>> & { readonly value: V },
        "value" | keyof K
      >;
    }
  : never;

/** Tables by name, as a query reads them: `Tables<[typeof orders]>`. */
export type Tables<T extends readonly Table<any, any, any>[]> = {
  readonly [K in T[number] as K["name"]]: Reading<K>;
};
/** Tables by name, as a mutation reads and writes them. */
export type WritableTables<T extends readonly Table<any, any, any>[]> = {
  readonly [K in T[number] as K["name"]]: Writing<K>;
};
/** Derived values by name. */
export type Values<D extends readonly Derived<any, any, any, any>[]> = {
  readonly [K in D[number] as K["name"]]: Value<K>;
};

type AnyName = { readonly [table: string]: any };
type SchemaTables = Schema extends { tables: infer T extends readonly Table<any, any, any>[] }
  ? Tables<T>
  : AnyName;
type SchemaWritableTables = Schema extends {
  tables: infer T extends readonly Table<any, any, any>[];
}
  ? WritableTables<T>
  : AnyName;
type SchemaValues = Schema extends {
  derived: infer D extends readonly Derived<any, any, any, any>[];
}
  ? Values<D>
  : {};

/**
 * Reads a derived value. If its function threw, a fault is rethrown unchanged and anything else
 * as a `DerivedError`.
 */
export type Get = <K extends Fields, V>(
  derived: Derived<any, K, V, any>,
  key: ObjectOf<K>,
) => Readonly<V>;

/** A derived value accessed as `db.NAME`. */
export interface ValueReader<Key = any, V = any> {
  get(key: Key): V;
}

/** The database in a derived function: read-only, without a clock. */
export type Source = { get: Get } & SchemaTables;

/** Storage options of a derived value. A cell is the value for one key. */
export interface DerivedOptions<Index extends string = string> {
  /**
   * Which cells are stored:
   * - `"demand"` (default): cells read by another stored cell.
   * - `{ each: table }`: one cell per row.
   * - `"always"`: cells that a mutation has read, while any of their inputs exist.
   */
  materialize?: "demand" | "always" | { each: string | Table<any, any, any> };
  /** Name of an index over the values: `db.NAME.INDEX.range({ value: { gte: 10 } })`. */
  index?: Index;
  /** Whether an error in a stored cell is stored or rejects the mutation. By default it rejects if there is an `index`. */
  onError?: "store" | "reject";
  /**
   * Lets deployments keep the stored cells, while this and the declarations of the value's inputs stay
   * the same. Change it whenever the function or a helper could return something else.
   */
  version?: number | string;
}

/**
 * Declares a value computed for each key from rows and other derived values. The function must
 * be deterministic. It runs again whenever its inputs change.
 */
export function derived<
  const Name extends string,
  K extends Fields,
  T extends Type<any>,
  const Index extends string = never,
>(
  name: Name,
  key: K,
  value: T,
  handler: (
    db: Source,
    key: Readonly<ObjectOf<K>>,
    get: Get,
  ) => T extends OptionalType<infer V> ? V | undefined | null : ValueOf<T>,
  options?: DerivedOptions<Index>,
): Derived<Name, K, T extends OptionalType<infer V> ? V | null : ValueOf<T>, Index>;

/** An end user with a verified token. */
export interface User {
  readonly kind: "user";
  /** The token's `sub` claim. */
  readonly id: string;
  /** The token's claims, except `exp`, `iat`, `nbf` and `jti`. */
  readonly claims: Readonly<Record<string, unknown>>;
  /** The partition of this call. It is not enumerable, so a copy of the user lacks it. */
  readonly partition?: string;
}

/** The origin of a call. `service` covers the client token, the admin token, timers and scheduled actions. */
export type Caller =
  | User
  | { readonly kind: "anonymous" | "service"; readonly id: null; readonly claims: User["claims"] };

/** The database in a query: tables, derived values and the time of the call. */
export type Db = {
  /** A query that reads this is evaluated and cached separately for each user. */
  readonly caller: Caller;
  get: Get;
  /** Milliseconds since 1970; the same throughout the call. A watch that reads it reruns about once a second. */
  readonly now: number;
  /** Whether `now` has reached a time. A watch reruns only when that changes. */
  hasPassed(time: number | Date): boolean;
} & SchemaTables &
  SchemaValues;

/** The database in a mutation. Reads, including derived values, reflect its own writes. */
export type Tx = {
  readonly caller: Caller;
  get: Get;
  /** Milliseconds since 1970: the time of the mutation. */
  readonly now: number;
  /** Whether `now` has reached a time. */
  hasPassed(time: number | Date): boolean;
  /** A random number in [0, 1), generated from the mutation's seed. */
  random(): number;
  /** A random UUID, from the same secure generator as `crypto`. */
  uuid(): string;
} & SchemaWritableTables &
  SchemaValues;

/** The signature of a query or mutation. */
export interface Definition<A extends Fields, R> {
  /** Argument types. If omitted, a function with `allow` takes none, and any other takes any JSON object. */
  args?: A;
  /** Result type. If omitted, any JSON value may be returned. */
  returns?: Type<R>;
  /** Faults that clients see, with their HTTP status (400 to 599). */
  errors?: Record<string, number>;
  /** The end users who may call it; none by default. The client token may always call it. */
  allow?: "anyone" | "users" | ((caller: User, args: ObjectOf<A>, db: Db) => boolean);
  /** Requires the admin token. */
  internal?: boolean;
}

/** A declared function; export it under its name. */
export interface Declared<Kind extends "query" | "mutation" | "action", Args = any, Result = any> {
  /** Type information for `connect<typeof app>`. It does not exist at run time. */
  readonly "~types"?: { kind: Kind; args: Args; result: Result };
}

/** Declares a read-only query. The handler and its helpers must be synchronous. */
export function query<A extends Fields = {}, R = unknown>(
  definition: Definition<A, R>,
  handler: (db: Db, args: ObjectOf<A>) => R,
): Declared<"query", InputOf<A>, R>;
export function query<R>(handler: (db: Db, args: any) => R): Declared<"query", any, R>;

/** Declares an atomic mutation. The handler and its helpers must be synchronous. */
export function mutation<A extends Fields = {}, R = unknown>(
  definition: Definition<A, R> & {
    /** Shortens the time for which a call can be retried with its UUIDv7 key; at least 1000. */
    retentionMs?: number;
  },
  handler: (tx: Tx, args: ObjectOf<A>) => R,
): Declared<"mutation", InputOf<A>, R>;
export function mutation<R>(handler: (tx: Tx, args: any) => R): Declared<"mutation", any, R>;

/**
 * Declares a migration. Once a deployment adds it, `handler` runs for each row that the table has
 * then, once in every partition. It returns the fields to change, as for `patch`, or nothing.
 * Once the table has lost a field that it reads, give `row` the type `OldRow`.
 */
export function migration<Name extends string, F extends Fields, Old = Row<F, Name>>(
  name: string,
  table: Table<Name, F, any>,
  // biome-ignore lint/suspicious/noConfusingVoidType: a handler may have no return statement
  handler: (row: Old, tx: Tx) => Partial<RowInput<F>> | Removals<F, NoInfer<Old>> | null | undefined | void,
): { readonly name: string };
type Removals<F extends Fields, Old> = Partial<RowInput<F>> & { [K in Exclude<keyof Old, keyof F | "id">]?: undefined };

/** Does nothing, and is not needed: an application that names `Intl` has it. */
export function enableIntl(): void;

/** Arguments may be omitted if none is required. */
type ArgsAnd<A, Options> = {} extends A ? [args?: A, options?: Options] : [args: A, options?: Options];

/** A value after it has been stored as JSON, which turns a `Date` into a string. */
export type StepResult<R> = R extends { toJSON(): infer J } ? J : R extends string | number ? R : R extends object ? { [K in keyof R]: StepResult<R[K]> } : R;

/**
 * The options of a query or a mutation that an action calls. Omit those that do not apply: `undefined`
 * throws, so that a missing value cannot choose another partition, skip a rule or repeat a mutation.
 */
export interface CallOptions {
  /** Another partition, which needs `managesPartitions`. */
  partition?: string;
  /** The user whose access rules apply, in place of the action's caller; null for an anonymous caller. */
  as?: Caller | { id: string; claims?: Record<string, unknown> } | null;
}

/** The context of an action or an endpoint. Its calls run as its caller, except those of internal functions. */
export interface Context extends FileMethods {
  /** The options with which a call runs as the service, so that no rule applies. Pass them, or spread them into others. */
  readonly asService: { readonly as: Caller };
  /** The caller of an action. It is `service` for a scheduled one, and `anonymous` in an endpoint. */
  readonly caller: Caller;
  readonly partition: string;
  /** The origin at which clients reach the cluster, if `FLOWER_PUBLIC_URL` or `flower dev` sets it. */
  readonly publicUrl: string | null;
  /** The job of a scheduled action. Its id is the same in every attempt, and unique in the partition. */
  readonly job: {
    readonly id: string;
    readonly attempt: number;
    /** A UUID for other services. It is the same in every attempt, and differs between databases. */
    readonly idempotencyKey: string;
  } | null;
  /**
   * Runs `run` and stores its result with the job, as JSON. A later attempt gets that result without
   * running it. Each step of an action needs its own name, and its mutations need a `key`. Outside a
   * job, `run` always runs.
   */
  step<R>(name: string, run: () => R | Promise<R>): Promise<StepResult<R>>;
  /** Runs an exported query, which sees every earlier write. */
  query<A, R>(query: Declared<"query", A, R>, ...rest: ArgsAnd<NoInfer<A>, CallOptions>): Promise<R>;
  /** Runs an exported mutation. Calls of it with the same `key` take effect once, and share a result. */
  mutation<A, R>(
    mutation: Declared<"mutation", A, R>,
    ...rest: ArgsAnd<NoInfer<A>, CallOptions & { key?: string }>
  ): Promise<R>;
  /** Creates a partition, and returns false if it already exists. It needs `managesPartitions`. */
  createPartition(
    name: string,
    options?: { quota?: { storedBytes?: number; fileBytes?: number; callsPerSecond?: number; watches?: number } },
  ): Promise<boolean>;
  /** Hashes a password with Argon2id and a random salt. */
  hashPassword(password: string): Promise<string>;
  /** Whether a password matches an Argon2id, bcrypt or better-auth scrypt hash. It throws if the hash is invalid or too costly. */
  verifyPassword(password: string, hash: string): Promise<boolean>;
  /** Deletes a partition and all its data, and returns false if it does not exist. It needs `managesPartitions`. */
  deletePartition(name: string): Promise<boolean>;
  /** Changes these limits of a partition; null removes one. Returns false if it had them already. It needs `managesPartitions`. */
  setQuota(
    name: string,
    quota: { storedBytes?: number | null; fileBytes?: number | null; callsPerSecond?: number | null; watches?: number | null },
  ): Promise<boolean>;
  /** The names of all partitions but `_`, in order. It needs `managesPartitions`, and fails while a group is down. */
  listPartitions(): Promise<string[]>;
  /** The user whose token a request carries; null unless it is valid and grants this partition. */
  authenticate(request: Request, options?: { anyPartition?: boolean }): Promise<User | null>;
}

/** The options that actions and endpoints share. */
export interface RunOptions {
  /** The time limit of one run; 30,000 by default, and at most 600,000. */
  timeoutMs?: number;
  /** Lets it create, list and delete partitions, set their quotas, and call functions in any partition. */
  managesPartitions?: boolean;
}

/** A declared action; export it under its name. */
export interface Action<Args = any, Result = any> extends Declared<"action", Args, Result> {
  /** Runs it after this mutation commits, at least once. Returns the id of its job. Pass `at` or `afterMs`; `replace` needs a `key`. */
  schedule(tx: Tx, ...rest: ArgsAnd<Args, { afterMs?: number; at?: number | Date; key?: string; replace?: boolean }>): string;
  /** Deletes a job by its key or id, and returns whether there was one. A running action stops soon after. */
  cancel(tx: Tx, keyOrId: string): boolean;
  /** A job that is waiting, running or failed. */
  get(db: Db | Tx, keyOrId: string): Job<Args> | null;
}

/** Declares an action: an async function that runs outside any transaction, and may `fetch`. */
export function action<A extends Fields = {}, R = unknown>(
  definition: Omit<Definition<A, R>, "allow"> &
    RunOptions &
    RetryOptions & {
      /** The most scheduled runs at once in each partition; unlimited by default. */
      concurrency?: number;
      /** The end users who may call it; none by default. The rule cannot read the database. */
      allow?: "anyone" | "users" | ((caller: User, args: ObjectOf<A>) => boolean);
    },
  handler: (ctx: Context, args: ObjectOf<A>) => R | Promise<R>,
): Action<InputOf<A>, R>;
export function action<R>(handler: (ctx: Context, args: any) => R | Promise<R>): Action<any, R>;

/** The context of an HTTP endpoint. */
export interface EndpointContext extends Context {
  /** The client's IP address, from `FLOWER_CLIENT_ADDRESS_HEADER` if that is set. */
  readonly clientAddress: string | null;
  /** The start of `request.url` that names this endpoint, without a slash at its end. */
  readonly baseUrl: string;
  /** Keeps the endpoint running after its response until the promise settles, within its `timeoutMs`. */
  waitUntil(promise: Promise<unknown>): void;
}

export interface EndpointOptions extends RunOptions {
  /** A further path, such as `/api` for partition `_`, or `/teams/{partition}/api`. */
  path?: string;
  /** Streams request bodies of up to this size, instead of receiving them first. */
  maxBodyBytes?: number;
}

/** The function of an HTTP endpoint. */
export type Handler = (ctx: EndpointContext, request: Request) => Response | Promise<Response>;
/** A declared HTTP endpoint; export it under its name. */
export interface Endpoint {
  readonly handler: Handler;
}

/** Declares an HTTP endpoint at `/v1/p/PARTITION/http/NAME`. Anyone can call it. */
export function endpoint(options: EndpointOptions, handler: Handler): Endpoint;
export function endpoint(handler: Handler): Endpoint;

/** A declared secret or variable. */
export interface Setting<Value> {
  readonly name: string;
  /** Its current value. Only actions and endpoints can read it. */
  get(ctx: Context): Value;
}

/** Declares a secret. A deployment fails if it has no value, and logs show `[secret]` in its place. */
export function secret(name: string, options?: { optional?: false }): Setting<string>;
export function secret(name: string, options: { optional: boolean }): Setting<string | undefined>;
/** Declares a variable. A deployment fails if it has no value and no default. */
export function variable(name: string, options?: { default?: string; optional?: false }): Setting<string>;
export function variable(name: string, options: { optional: boolean }): Setting<string | undefined>;

/** How failed timers, cron runs, messages and scheduled actions are retried. */
export interface RetryOptions {
  /** Attempts before the job is marked as failed; 10 by default. */
  attempts?: number;
  /** Delay before the second attempt; 1,000 by default. It doubles each time, up to an hour. */
  backoffMs?: number;
}

/** When a job is due (now by default), and a key that is unique within its timer or queue. */
export type JobOptions = { key?: string } & (
  | { afterMs?: number; at?: never }
  | { at?: number | Date; afterMs?: never }
);

/** A stored timer or message. Times are milliseconds since 1970. */
export interface Job<Payload> {
  id: string;
  key: string | null;
  payload: Payload;
  createdAt: number;
  /** When it runs or can next be claimed; null once it has used all its attempts. */
  dueAt: number | null;
  attempts: number;
  /** The token of the latest lease, unless it was released. */
  token: number | null;
  error: string | null;
}

/** Access to timers or messages by key or id. */
export interface Jobs<Payload> {
  readonly name: string;
  get(db: Db | Tx, keyOrId: string): Job<Payload> | null;
  /** Deletes the job and returns whether it existed. */
  cancel(tx: Tx, keyOrId: string): boolean;
}

/** A declared timer. */
export interface Timer<Args, Input = Args> extends Jobs<Args> {
  /** Schedules the handler, replacing any timer with the same key. Returns the timer's id. */
  set(tx: Tx, args: Input, options?: JobOptions): string;
}

/** Declares a mutation that runs later. Its effects commit exactly once. */
export function timer<A extends Fields = Record<never, never>>(
  name: string,
  options: { args?: A } & RetryOptions,
  handler: (tx: Tx, args: ObjectOf<A>) => void,
): Timer<ObjectOf<A>, InputOf<A>>;

/** Declares a mutation that runs on a schedule: `[second] minute hour day month weekday`. */
export function cron(
  name: string,
  options: { schedule: string; timeZone?: string; runsIn?: "all" | "default" | "named" } & RetryOptions,
  handler: (tx: Tx, run: { scheduledAt: number }) => void,
): { readonly name: string };

/** The right to process a message. Each claim of a message has a higher token than the last. */
export interface Lease {
  id: string;
  token: number;
}

/** A claimed queue message. */
export interface Message<Body = unknown> {
  /** The same for every delivery of the message. */
  id: string;
  key: string | null;
  body: Body;
  /** 1 for the first delivery. */
  attempt: number;
  lease: Lease;
  /** When the lease expires unless it is extended, in milliseconds since 1970. */
  expiresAt: number;
}

/** A declared queue. Using a stale lease rejects the whole mutation with `stale-lease`. */
export interface Queue<Body, Input = Body> extends Jobs<Body> {
  /**
   * Adds a message and returns its id. It takes the place of a message with the same key, or follows it if that is leased.
   * Without `replace`, that message stays instead if it has not been tried yet, or is being tried with the same body.
   */
  send(tx: Tx, body: Input, options?: JobOptions & { replace?: boolean }): string;
  /** Leases up to `max` available messages; 1 by default. */
  claim(tx: Tx, options?: { max?: number; leaseMs?: number }): Message<Body>[];
  /** Makes the lease last at least `leaseMs` from now, and returns its expiry. */
  extend(tx: Tx, lease: Lease, options?: { leaseMs?: number }): number;
  /** Ends the attempt. The message is delivered again after `afterMs`, or after the backoff. */
  release(tx: Tx, lease: Lease, options?: { afterMs?: number; error?: string }): void;
  /** Deletes the message and returns its body. */
  ack(tx: Tx, lease: Lease): Body;
  /** The message that is due first. */
  next(db: Db | Tx): { id: string; dueAt: number; attempts: number } | null;
  /** Type information for `connect<typeof app>`. It does not exist at run time. */
  readonly "~types"?: { kind: "queue"; args: Body; result: null };
}

/** Declares a queue. Export it to let clients process its messages with `work()`. */
export function queue<B extends Fields = Record<never, never>>(
  name: string,
  options?: { body?: B; leaseMs?: number } & RetryOptions,
): Queue<ObjectOf<B>, InputOf<B>>;

/** An application error declared in `errors`. Clients receive the code `fault:<code>`. */
export interface Fault extends Error {
  readonly code: string;
  readonly data?: unknown;
}
/** Creates an application error for a function to throw. Its code must be listed in `errors`. */
export const fault: {
  (code: string, options?: string | { data?: unknown; message?: string }): Fault;
  /** Creates and throws a fault, for use in expressions. */
  throw(code: string, options?: string | { data?: unknown; message?: string }): never;
};
