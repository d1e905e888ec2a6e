// Types of files. index.d.ts exports them.

import type { CallOptions, Db, Fields, Id, Index, InputOf, ObjectOf, OptionalType, Row, Table, Type, User } from "./index.js";

declare const files_: unique symbol;

/** The fields that every file has. */
export type FileFields = {
  name: Type<string>;
  /** The media type, in lowercase and without parameters. */
  type: Type<string>;
  size: Type<number>;
  /** In hexadecimal. */
  sha256: Type<string>;
  /** The id of the user who uploaded it. */
  owner: OptionalType<string>;
  createdAt: Type<number>;
};

/** Marks the table of a kind of file. */
export interface FileTable<F extends Fields = Fields> {
  readonly [files_]: F;
}

/** A declared kind of file, which is also the table of its rows. */
export type Files<
  Name extends string = string,
  F extends Fields = Record<never, never>,
  Indexes extends Record<string, Index<FileFields & F>> = Record<never, never>,
> = Table<Name, FileFields & F, Indexes> & FileTable<F>;

/** The database in a rule. As an interface it resolves late, so that `Schema` can name the declaration. */
export interface RuleDb extends Db {}

/** The end users who may do something; none by default. Only `true` from a function allows it. */
// biome-ignore lint/suspicious/noExplicitAny: checking the result would make the declaration's type depend on itself
export type FileRule<File> = "anyone" | "users" | ((caller: User, file: File, db: RuleDb) => any);

/** Declares a kind of file, and a table of the same name with a row for each. */
export function files<
  const Name extends string,
  F extends Fields = Record<never, never>,
  const Indexes extends Record<string, Index<FileFields & F>> = Record<never, never>,
>(
  name: Name,
  options: {
    /** The size limit of one file, up to 5 GiB. */
    maxBytes: number;
    /** The allowed media types, such as `application/pdf` or `image/*`; all by default. */
    types?: readonly string[];
    /** Runs before the bytes are read, and again in the transaction that inserts the row. */
    upload?: FileRule<Readonly<ObjectOf<Omit<FileFields, "sha256" | "createdAt"> & F>>>;
    /** Runs for every download. */
    read?: FileRule<Row<FileFields & F, Name>>;
    /** Further fields of the row, which an upload provides. */
    fields?: F;
    indexes?: Indexes;
    /** A time field. The file is not served after that time, and is deleted soon. */
    expires?: keyof F & string;
  },
): Files<Name, F, Indexes>;

/** The methods of an action's `ctx` for files. A kind's `upload` or `read` rule, if it has one, applies to the action's caller. */
export interface FileMethods {
  /** Stores a new file and returns its id. In a scheduled action, wrap it in `ctx.step` so that retries skip it. */
  writeFile<Name extends string, F extends Fields>(
    kind: { readonly name: Name } & FileTable<F>,
    body: Exclude<RequestInit["body"], null | undefined> | Request | Response,
    options?: Pick<CallOptions, "as"> & {
      /** That of a `File` by default. */
      name?: string;
      /** That of a blob, a request or a response by default. */
      type?: string;
      fields?: NoInfer<InputOf<F>> & { owner?: string };
    },
  ): Promise<Id<Name>>;
  /** A response with the file's bytes and safe headers, which an endpoint can return; null if there is no such file. */
  readFile(
    kind: FileTable,
    id: string,
    options?: Pick<CallOptions, "as"> & {
      /** The bytes from `start` up to, but not including, `end`; or a `Range` header. */
      range?: { start?: number; end?: number } | string | null;
    },
  ): Promise<Response | null>;
  /** A URL with which anyone can read the file as that caller, for an hour by default; null if there is no such file. */
  fileUrl(kind: FileTable, id: string, options?: Pick<CallOptions, "as"> & { expiresInMs?: number; download?: boolean }): Promise<string | null>;
}
