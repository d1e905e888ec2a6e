// Types of `@flower/auth/testing`.

/** What these helpers need of the result of `start`. */
interface App {
  readonly url: string;
  readonly adminUrl: string;
  advance(ms: number): Promise<unknown>;
}

/** One user's browser: it keeps cookies, and follows no redirect. */
export interface Browser {
  /** Signs up, opens the link in the verification mail and signs in. Returns the user's id. */
  signUp(user: { email: string; password?: string; name?: string; [field: string]: unknown }): Promise<string>;
  /** Returns the user's id, or throws. */
  signIn(user: { email: string; password: string }): Promise<string>;
  /** Requests a route such as `/sign-out`, or a link: with POST if there is a body. */
  request(route: string, body?: object): Promise<Response>;
  /** Like `request`, but returns the JSON of the response, or throws. */
  call(route: string, body?: object): Promise<ReturnType<JSON["parse"]>>;
  /** For `connect(app.url, { userToken })`. It resolves to null once the user is signed out. */
  userToken(): Promise<string | null>;
}

export function browser(app: App, options?: { path?: string; headers?: Record<string, string> }): Browser;

/** Waits for the mails that are due, and lists those in the node's log, in the order in which they were requested. `url` is the text of a mail without a link. */
export function mails(app: App): Promise<{ to: string; kind: string; subject: string; url: string }[]>;
