// biome-ignore lint/suspicious/noExplicitAny: wrappers pass on whatever an application gives them
export type Unchecked = any;
export type Method = (this: Unchecked, ...args: Unchecked[]) => Unchecked;

/** What the prelude passes to each script in this directory. */
export interface Tools {
  /** Charges elementary operations, and throws once the call is out of gas or time. */
  charge(operations: number): void;
  /** Like `charge`, but cheaper: it batches small amounts. */
  cost(operations: number): void;
  /** Defines a non-enumerable property. */
  hide(object: object, key: PropertyKey, value: unknown): void;
  /** Wraps a method, keeping its name and length. */
  replace(object: object, key: string, wrap: (original: Method) => Method): void;
  /** Lets objects that inherit a frozen property assign their own. */
  heritable(object: object, key: string): void;
  /** Records a nondeterministic read; throws in a derived value. */
  note(what: string): void;
  /** Prototypes whose `length` getter the generic array methods can trust. */
  arrayLikes: Set<object>;
  /** See native.rs. `undefined` means invalid input. */
  native: {
    random(length: number): ArrayBuffer;
    encode(text: string): ArrayBuffer;
    decode(encoding: string, bytes: ArrayBuffer, fatal: boolean): string | undefined;
    encoding(label: string): string | undefined;
    parseUrl(input: string, base: string | undefined): string[] | undefined;
    changeUrl(href: string, part: string, value: string): string[] | undefined;
    parsePair(pair: string): string[];
  };
}
