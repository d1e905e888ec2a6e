// Client of Flower for browsers and Node, without dependencies: queries, mutations that are
// tried again under their key until the outcome is known, and watches that go on where they
// were when a connection ends. Types are in client.d.ts.

/** Between attempts: the first pause, and the longest. */
const PAUSE_MS = 100;
const PAUSE_MAX_MS = 5_000;
/** A call for which nothing happened is given up after this. */
const TIMEOUT_MS = 60_000;
/** The same while no node has ever answered: more likely the address is wrong. */
const ABSENT_MS = 5_000;
/** Tries of a watch that take about as long. */
const ABSENT_TRIES = 5;
/** Consecutive failures, about 30 s, after which a watch reports even a temporary error. */
const OUTAGE_TRIES = 12;
/** The same for a partition's quota. The earlier tries may find room on another node. */
const QUOTA_TRIES = 2;
/** A node answers within its own limit, which is shorter. */
const ATTEMPT_MS = 15_000;
/** The longest that an action can run, and time for its response. */
const ACTION_MS = 600_000 + 2 * ATTEMPT_MS;
/** How long a committed optimistic update waits for the watch stream before that is reopened. */
const CONFIRM_MS = 1_000;
/** A node says at least every 15 s that there is nothing new; twice that, and it is gone. */
const SILENCE_MS = 35_000;
/** What the node calls final is asked again all the same, after this at least. */
const REFUSED_MS = 5_000;
/** No problem of Flower can have a longer wait than this between attempts. */
const WAIT_MAX_MS = 60_000;

/** After a failure at a group's own URL, calls use the URLs given to `connect` for this long. */
const DETOUR_MS = 30_000;

/** A mutation waits at least this long for its token, whatever its `timeoutMs`. */
const TOKEN_MIN_MS = 1_000;
/** When one request gives up on a refresh that is this old, all others do too. */
const REFRESH_HUNG_MS = 500;

/** The most calls in one request of an ordered client, and the most characters of their arguments. */
const BATCH_CALLS = 100;
const BATCH_CHARS = 64 * 1024;
/** After a node or a proxy has rejected a batch, calls go one at a time for this long. */
const UNBATCHED_MS = 60_000;
/** The built-in mutation that keeps a delayed attempt of a call from committing. */
const CANCEL = "__receipts.cancel";

/** Of a browser's six HTTP/1.1 connections to a host, those that watches may keep open. */
const BROWSER_STREAMS = 4;
/** How often further watches poll. */
const POLL_MS = 1_000;

/** Marks a signed-out user, whom `flower dev` would otherwise give full access. */
const ANONYMOUS = "Anonymous";
const TOKEN_REJECTED = ["token-expired", "unauthenticated"];
/** The `setting` of a refusal because the token does not grant the partition. */
const PARTITION_CLAIM = "FLOWER_JWT_PARTITION_CLAIM";
/** How many failed mutations keep their user, for a retry with their key. */
const FAILED_KEYS = 1_000;
/** A token that arrives within this many microtasks is immediate. A timer would let other events run first. */
const IMMEDIATE_MICROTASKS = 200;

/** A clock that is behind the leader's by more is wrong. */
const CLOCK_BEHIND_MS = 60_000;

/** What `fetch` of Node says of a connection that there never was. */
const NOT_SENT = [
  "ECONNREFUSED",
  "ENOTFOUND",
  "EAI_AGAIN",
  "EHOSTUNREACH",
  "ENETUNREACH",
  "UND_ERR_CONNECT_TIMEOUT",
];

/** Node's codes for a rejected certificate or a port without TLS. Both end the handshake. */
const TLS_REJECTED = /CERT|^UNABLE_TO_VERIFY_LEAF_SIGNATURE$|^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG)$/;
/** The errors for a URL that the Fetch standard forbids. They have no code. */
const URL_REFUSED = /^bad port$|URL that includes credentials/;

export class FlowerError extends Error {
  constructor(message, { code, outcome = "not-applied", problem, key, cause } = {}) {
    super(message, { cause });
    this.name = "FlowerError";
    this.code = code;
    this.outcome = outcome;
    this.problem = problem;
    this.key = key;
  }
}

/** A new UUIDv7. */
export function uuidv7() {
  return uuidAt(Date.now());
}

function uuidAt(time) {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  for (let i = 5; i >= 0; i--) {
    bytes[i] = time % 256;
    time = Math.floor(time / 256);
  }
  bytes[6] = (bytes[6] & 0x0f) | 0x70;
  bytes[8] = (bytes[8] & 0x3f) | 0x80;
  const hex = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
  return [8, 12, 16, 20].reduceRight((text, at) => `${text.slice(0, at)}-${text.slice(at)}`, hex);
}

/**
 * The partition of a tenant id, as a node with `FLOWER_JWT_ESCAPE_PARTITIONS` derives it.
 * @param {string} id
 */
export function tenantPartition(id) {
  if (typeof id !== "string") throw new TypeError("tenantPartition(id): id must be a string");
  const parts = Array.from(new TextEncoder().encode(id), (byte, at) => {
    const char = String.fromCharCode(byte);
    if (/[a-z0-9]/.test(char) || (char === "_" && at > 0)) return char;
    return /[A-Z]/.test(char) ? `${char.toLowerCase()}-` : `${byte.toString(16).padStart(2, "0")}_-`;
  });
  return partitionName(parts.join(""));
}

/** A client of the nodes at these addresses. */
export function connect(url, options = {}) {
  // `urls.map(connect)` passes an index.
  const given = typeof options === "number" ? {} : options;
  checkOptions("connect", given, ["token", "userToken", "fetch", "partition", "groupUrl", "ordered"]);
  if ("userToken" in given && given.token) throw new TypeError("connect(): pass token or userToken, not both");
  // A tenant name that is missing by mistake must not select the default partition.
  if ("partition" in given) partitionName(given.partition);
  return new Client([url].flat(), given);
}

function fromProblem(problem, key, outcome) {
  return new FlowerError(`${problem.title}: ${problem.detail}`, {
    code: problem.code,
    outcome: outcome ?? problem.outcome,
    problem,
    key,
  });
}

function unreachable(urls, cause, key) {
  // `fetch` itself says only that it failed.
  const why = cause.cause?.message || cause.cause?.code || cause.message;
  return new FlowerError(`cannot reach Flower at ${urls.join(", ")}: ${why}`, {
    code: "unreachable",
    key,
    cause,
  });
}

/**
 * For a page that does not listen to errors: says them on the console, once for each cause and
 * not at every try. `of` remembers what was said.
 */
function complain(of, what, error) {
  const text = `Flower: ${what}: ${error.message}`;
  if (of.complaint === text) return;
  of.complaint = text;
  console.error(text);
}

/** Resolves after `ms`, or rejects when `signal` aborts. */
function sleep(ms, signal) {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(signal.reason);
    const stop = () => {
      clearTimeout(timer);
      reject(signal.reason);
    };
    const timer = setTimeout(() => {
      signal?.removeEventListener("abort", stop);
      resolve();
    }, ms);
    signal?.addEventListener("abort", stop, { once: true });
  });
}

/** Who follows a signal. It has one listener for all of them: Node warns of more than ten. */
const followed = new WeakMap();

/** Calls `stop` when `signal` aborts, until what it returns is called. */
function follow(signal, stop) {
  let one = followed.get(signal);
  if (one === undefined) {
    const all = new Set();
    one = { all, tell: () => all.forEach((each) => each()) };
    followed.set(signal, one);
    signal.addEventListener("abort", one.tell);
  }
  one.all.add(stop);
  return () => {
    one.all.delete(stop);
    if (one.all.size > 0) return;
    signal.removeEventListener("abort", one.tell);
    followed.delete(signal);
  };
}

/**
 * Aborts with the first of these signals, and after `ms` when given. `end` lets go of them: one that
 * lives as long as the client would keep something of every call, as `AbortSignal.any` of Node 20 has
 * it do.
 */
function linked(signals, ms) {
  const cut = new AbortController();
  const links = signals.filter(Boolean).map((signal) => {
    const stop = () => cut.abort(signal.reason);
    if (signal.aborted) stop();
    return follow(signal, stop);
  });
  const late = () => cut.abort(new Error(`no response within ${ms} ms`));
  const timer = ms === undefined ? undefined : setTimeout(late, ms);
  const end = () => {
    clearTimeout(timer);
    for (const leave of links) leave();
  };
  return { signal: cut.signal, abort: () => cut.abort(), end };
}

/**
 * Settles like `promise`, or rejects when `signal` aborts.
 * @template T
 * @param {T | Promise<T>} promise
 * @param {AbortSignal} signal
 * @returns {Promise<T>}
 */
function abortable(promise, signal) {
  return new Promise((resolve, reject) => {
    const stop = () => reject(signal.reason);
    const leave = follow(signal, stop);
    Promise.resolve(promise).then(resolve, reject).finally(leave);
    if (signal.aborted) stop();
  });
}

/** Who gave a call up. What `abort` itself gives as the reason has a number for a code. */
const givenUp = ({ reason }) => (reason instanceof FlowerError ? reason.code : "aborted");

/** Whether nothing can have been sent. Node tries each address of a name, and tells of all. */
function neverSent({ cause, message }) {
  if (URL_REFUSED.test(cause?.message ?? message)) return true;
  const each = cause?.errors ?? [cause];
  return each.every((one) => one?.syscall === "connect" || NOT_SENT.includes(one?.code) || TLS_REJECTED.test(one?.code));
}

/** The pause before attempt `n`, a random part of it, so that clients do not come together. */
function pauseOf(n) {
  const most = Math.min(PAUSE_MS * 2 ** n, PAUSE_MAX_MS);
  return most / 2 + (Math.random() * most) / 2;
}

function retryAfter(response) {
  const seconds = Number(response.headers.get("retry-after"));
  return seconds > 0 ? Math.min(seconds * 1000, WAIT_MAX_MS) : 0;
}

async function problemOf(response) {
  try {
    const problem = await response.json();
    // A gateway's own JSON errors often have a `code` too.
    return typeof problem?.code === "string" && "retryable" in problem ? problem : undefined;
  } catch {
    return undefined;
  }
}

/** Code of a request that could not even be made. */
const NOT_MADE = "not-sent";

/** The cause of such an error when the token function has not returned. A retry calls it again. */
class TokenTimeout extends Error {}
class MalformedToken extends TypeError {}
/** Errors of requests whose token function failed, as it may while the device is offline. */
const tokenFailures = new WeakSet();

/** The cause of a request's error when the token is that of another user. */
class UserChanged extends Error {}

/** @param {FlowerError} error */
const isUnsent = (error) => error.code === NOT_MADE || error.cause instanceof UserChanged;

/** Statuses below 500 that a proxy also sends while it is busy or being reconfigured. */
const TEMPORARY = [404, 408, 421, 425, 429, 499];

/**
 * Classifies a response that came from a proxy or another server instead of Flower.
 * `rejected`: the request was not forwarded. `permanent`: a retry would get the same response.
 * `outage`: the proxy cannot reach a node, which is equivalent to a broken connection.
 * @param {Response} response
 */
function classify({ status }) {
  const unsupported = status === 501 || status === 505 || status === 511;
  const rejected = unsupported || (status >= 300 && status < 499 && status !== 408);
  const outage = !unsupported && status >= 502;
  return { rejected, outage, permanent: rejected && !TEMPORARY.includes(status) };
}

/**
 * The error for such a response.
 * @param {Response} response
 * @param {{ key?: string, outcome?: string }} [mutation]
 */
function foreignError({ status }, mutation) {
  const advice = status === 413 ? "the request exceeds its size limit" : "check the URL and the proxy";
  const message = `HTTP status ${status} from a proxy or another server that is not Flower; ${advice}`;
  return new FlowerError(message, { code: "unreachable", ...mutation });
}

/**
 * Returns undefined if the text is not JSON.
 * @param {string} text
 */
function parseJson(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/**
 * Describes a value that JSON would not preserve. Type tags work across frames; `instanceof` does not.
 * @param {unknown} value The value after `toJSON`.
 * @param {unknown} original The value before it.
 */
function lossOf(value, original) {
  const tagOf = (object) => Object.prototype.toString.call(object).slice(8, -1);
  if (typeof value === "number") return Number.isFinite(value) ? undefined : String(value);
  if (["function", "symbol", "bigint"].includes(typeof value)) return `a ${typeof value}`;
  if (value === null) return tagOf(original) === "Date" ? "an invalid Date" : undefined;
  if (typeof value !== "object" || Array.isArray(value)) return undefined;
  const tag = tagOf(value);
  if (["Number", "String", "Boolean"].includes(tag)) return lossOf(value.valueOf(), original);
  if (["Map", "Set", "Promise", "Error"].includes(tag) || ArrayBuffer.isView(value)) {
    return `an instance of ${tag}`;
  }
  const prototype = Object.getPrototypeOf(value);
  const plain = tag === "Object" && (prototype === null || Object.getPrototypeOf(prototype) === null);
  if (plain || Object.keys(value).length > 0) return undefined;
  return `an instance of ${tag === "Object" ? value.constructor?.name : tag}`;
}

/**
 * Serializes arguments, and throws instead of losing data.
 * @param {string} name
 * @param {unknown} args
 */
function encodeArgs(name, args) {
  try {
    return JSON.stringify(args, function (key, value) {
      const loss = lossOf(value, this[key]);
      if (loss === undefined) return value;
      const place = Array.isArray(this) ? `element ${key}` : key === "" ? "the value" : `'${key}'`;
      throw new TypeError(`${place} is ${loss}, which JSON cannot represent`);
    });
  } catch (cause) {
    throw new FlowerError(`invalid arguments for ${name}: ${cause.message}`, { code: NOT_MADE, cause });
  }
}

/** Likely misnomers of options. Ignoring one would silently drop a guarantee. */
const MISNOMERS = { key: "idempotencyKey", timeoutMs: "timeout", read: "consistency" };
const warned = new Set();

/**
 * Returns the options after checking their names. Other unknown names only get a warning,
 * because callers pass larger objects, such as a framework's context with its `signal`.
 * @param {string} method
 * @param {Record<string, unknown>} options
 * @param {string[]} known
 */
function checkOptions(method, options, known) {
  if (typeof options !== "object" || options === null || options instanceof AbortSignal) {
    throw new TypeError(`${method}(): the options must be an object: { ${known.join(", ")} }`);
  }
  for (const name of Object.keys(options)) {
    if (known.includes(name) || options[name] === undefined) continue;
    if (name === "partition" && typeof options[name] === "string") {
      throw new TypeError(`${method}(): use partition(name).${method}() to choose a partition`);
    }
    const meant = known.find((one) => MISNOMERS[one] === name && options[one] === undefined);
    const message = `${method}(): unknown option '${name}'; expected ${meant ?? known.join(", ")}`;
    if (meant) throw new TypeError(message);
    if (!warned.has(message)) console.warn(`Flower: ${message}`);
    warned.add(message);
  }
  return options;
}

/** The address of a node, without a slash at its end. */
function address(url) {
  const { protocol, href } = URL.canParse(url) ? new URL(url) : {};
  if (protocol === "http:" || protocol === "https:") return href.replace(/\/+$/, "");
  throw new TypeError(`'${url}' is not a valid node URL; use http://host:port`);
}

/**
 * Returns a valid partition name. Names become part of URLs, where `..` would reach another path.
 * @param {unknown} name
 */
function partitionName(name) {
  if (typeof name === "string" && /^(_|[a-z0-9][a-z0-9_-]{0,62})$/.test(name)) return name;
  const rule = "use 1 to 63 lowercase letters, digits, '-' and '_', starting with a letter or digit";
  throw new TypeError(`invalid partition name ${JSON.stringify(name)}: ${rule}`);
}

/** Chooses the URL for a partition's next request. */
class Router {
  #urls;
  #groupUrl;
  #at = 0;
  /** @type {number | undefined} The partition's group, once a proxied response has named it. */
  #group;
  #detourUntil = 0;

  /**
   * @param {string[]} urls
   * @param {(group: number) => string | undefined} [groupUrl]
   */
  constructor(urls, groupUrl) {
    this.#urls = urls;
    this.#groupUrl = groupUrl;
  }

  url() {
    const direct = this.#group === undefined ? undefined : this.#groupUrl?.(this.#group);
    return direct ? address(direct) : this.#urls[this.#at % this.#urls.length];
  }

  /** @param {Response} response */
  learn(response) {
    const group = response.ok && response.headers.get("flower-group");
    if (group && Date.now() >= this.#detourUntil) this.#group = Number(group);
  }

  /**
   * Moves on after a failed attempt.
   * @param {boolean} [responded] Whether Flower itself responded, which shows that the URL works.
   */
  rotate(responded = false) {
    if (this.#group !== undefined && !responded) this.#detourUntil = Date.now() + DETOUR_MS;
    this.#group = undefined;
    this.#at++;
  }
}

const NOT_A_USER = "service";

/**
 * Identifies the user of a token: "" for an anonymous caller, and one value for all that are not JWTs.
 * @param {unknown} token
 */
function userOf(token) {
  if (!token) return "";
  try {
    return `user ${JSON.parse(atob(token.split(".")[1].replaceAll("-", "+").replaceAll("_", "/"))).sub}`;
  } catch {
    return NOT_A_USER;
  }
}

/**
 * @typedef {object} Owner The user who made a write.
 * @property {{ id?: string }} user Without an id until the client has seen a token.
 * @property {Promise<void>} [deciding] Present while `user` may still be replaced.
 * @property {Promise<unknown>} [token] The token for an attempt that starts at once.
 */

/** Follows the users that a token function returns, and keeps all calls with the first, and each write with the one who made it. */
class Users {
  #ask;
  #onChange;
  /** @type {string | undefined} The user of the latest token. */
  #last;
  /** @type {{ id?: string }} Receives the user of the next token. */
  #next = {};
  /** @type {string | undefined} The first user who was signed in. */
  #only;
  /** Whether the function had to wait for the last write's token, and how many such calls are under way. */
  #isSlow = false;
  #asking = 0;
  /** @type {Map<string, Owner>} */
  #failed = new Map();

  /**
   * @param {() => unknown} ask
   * @param {(user: string) => void} onChange
   */
  constructor(ask, onChange) {
    this.#ask = ask;
    this.#onChange = onChange;
  }

  /**
   * The owner of a write that is made now. A token that takes time to arrive may be that of someone
   * who has signed in since, so only an immediate one overrules the last known user.
   * @param {{ key?: string, queued?: boolean }} [write] `queued` if it waits before its first attempt.
   * @returns {Owner}
   */
  owner({ key, queued } = {}) {
    if (this.#failed.has(key)) return { user: this.#failed.get(key).user };
    const last = this.#only && this.#last ? this.#only : this.#last;
    const owner = { user: last ? { id: last } : this.#next };
    if (queued && this.#isSlow && this.#asking > 0) return owner;
    this.#asking++;
    const token = new Promise((resolve) => resolve(this.#ask()));
    if (!queued) owner.token = token;
    owner.deciding = new Promise((resolve) => {
      const decide = (isSlow) => {
        if (owner.deciding) this.#isSlow = isSlow;
        owner.deciding = undefined;
        resolve();
      };
      const countDown = (left) => {
        if (owner.deciding && left > 0) Promise.resolve(left - 1).then(countDown);
        else decide(true);
      };
      Promise.resolve(IMMEDIATE_MICROTASKS).then(countDown);
      const received = (value) => {
        if (owner.deciding) owner.user = { id: userOf(value) };
        decide(false);
        this.#saw(userOf(value));
      };
      const failed = () => {
        if (last === "") owner.user = { id: last };
        decide(false);
      };
      token.then(received, failed).finally(() => this.#asking--);
    });
    return owner;
  }

  /**
   * @param {string} key
   * @param {Owner} owner
   */
  rememberFailure(key, owner) {
    this.#failed.set(key, owner);
    if (this.#failed.size > FAILED_KEYS) this.#failed.delete(this.#failed.keys().next().value);
  }

  /**
   * Throws unless a request may be sent with this token.
   * @param {unknown} token
   * @param {Owner} [owner]
   */
  check(token, owner) {
    const user = userOf(token);
    this.#saw(user);
    const isStranger = user && this.#only && user !== this.#only;
    if (!isStranger && (owner === undefined || owner.user.id === user)) return;
    const [code, message] = user
      ? ["user-changed", "another user has signed in, and the call was not sent as them; reload the page or create a new client"]
      : ["unauthenticated", "the user who made the call is no longer signed in; sign in again"];
    throw new FlowerError(message, { code, cause: new UserChanged() });
  }

  /** @param {string} user */
  #saw(user) {
    const before = this.#last;
    this.#last = user;
    this.#next.id = user;
    this.#next = {};
    if (user && user !== NOT_A_USER) this.#only ??= user;
    if (before !== undefined && before !== user) this.#onChange(user);
  }
}

class Client {
  #urls;
  #router;
  #groupUrl;
  #partition;
  /** @type {Client} The client that `connect` returned. */
  #root = this;
  /** @type {Map<string, Client>} The root's open clients of other partitions. */
  #others = new Map();
  #token;
  /** @type {((request: { refresh: boolean }) => unknown) | undefined} */
  #userToken;
  /** @type {{ token: unknown, since: number, hung: AbortController } | undefined} A refresh that requests share. */
  #refreshing;
  /** @type {Users | undefined} Only a token function can change the user. */
  #users;
  #fetch;
  #closing = new AbortController();
  #watcher;
  #overlay = new Overlay(() => this.#watcher.reopen());
  /** The number of actions that have ended, and of those whose writes `revision` is known to cover: -1 before the first read. */
  #actions = { ended: 0, covered: -1 };
  /** Whether a node, or something before it, has ever answered. */
  #answered = false;
  /** @type {Outbox | undefined} The mutations of an ordered client. */
  #outbox;
  /** @type {import("./client.js").Connection} */
  #connection = Object.freeze({ status: "connecting", pending: 0 });
  /** @type {Set<(connection: import("./client.js").Connection) => void>} */
  #listeners = new Set();
  /** @type {import("./files.js").Transfers | undefined} */
  #transfers;
  revision = 0;

  constructor(urls, options) {
    const { token, userToken, fetch = globalThis.fetch, partition = "_", groupUrl } = options;
    const { ordered = "userToken" in options || (token === undefined && "document" in globalThis) } = options;
    if (typeof ordered !== "boolean") throw new TypeError("connect(): ordered must be true or false");
    if (urls.length === 0) throw new TypeError("connect() requires at least one node URL");
    if (groupUrl !== undefined && typeof groupUrl !== "function") {
      throw new TypeError("connect(): groupUrl must be a function from a group's number to its URL");
    }
    this.#urls = urls.map(address);
    this.#router = new Router(this.#urls, groupUrl);
    this.#groupUrl = groupUrl;
    this.#partition = partitionName(partition);
    this.#token = token;
    if ("userToken" in options) this.#userToken = typeof userToken === "function" ? userToken : () => userToken;
    if (typeof (userToken ?? token) === "function") {
      const ask = () => (userToken ? (this.#refreshing?.token ?? this.#userToken({ refresh: false })) : this.#token());
      this.#users = new Users(ask, (user) => this.#userChanged(user));
    }
    this.#fetch = (...request) => fetch(...request);
    this.#watcher = new Watcher({
      send: (...request) => this.#send(...request),
      signal: this.#closing.signal,
      revision: () => this.revision,
      saw: (revision) => this.#saw(revision),
      rotate: (responded) => this.#router.rotate(responded),
      answered: () => this.#root.#answered,
      unreachable: (error) => unreachable(this.#urls, error),
      reached: (reached) => this.#reached(reached),
      url: () => this.#router.url(),
      overlay: this.#overlay,
    });
    if (ordered) {
      this.#outbox = new Outbox({
        send: (request) => this.#send(request),
        run: (mutation, send) => this.#attempts(() => mutationRequest(mutation), mutation, send),
        signal: this.#closing.signal,
      });
    }
  }

  get connection() {
    return this.#connection;
  }

  /** @param {(connection: import("./client.js").Connection) => void} listener */
  onConnectionChange(listener) {
    if (typeof listener !== "function") throw new TypeError("onConnectionChange(listener): listener must be a function");
    const own = (connection) => listener(connection);
    this.#listeners.add(own);
    return () => void this.#listeners.delete(own);
  }

  /** @param {Partial<import("./client.js").Connection>} change */
  #update(change) {
    const before = this.#connection;
    const next = { ...before, ...change, ...(this.#closing.signal.aborted && { status: "closed" }) };
    if (next.status === before.status && next.pending === before.pending) return;
    this.#connection = Object.freeze(next);
    for (const listener of [...this.#listeners]) call(() => listener(this.#connection));
  }

  /** @param {boolean} reached Whether the latest attempt got through to a node that could serve it. */
  #reached(reached) {
    this.#update({ status: reached ? "connected" : "reconnecting" });
  }

  /** @param {string} user */
  #userChanged(user) {
    for (const client of [this, ...this.#others.values()]) {
      client.#overlay.keepUser(user);
      client.#watcher.userChanged();
    }
  }

  /** @param {string} name */
  partition(name) {
    const root = this.#root;
    if (partitionName(name) === root.#partition || root.#closing.signal.aborted) return root;
    let client = root.#others.get(name);
    if (client === undefined) {
      const options = { fetch: root.#fetch, groupUrl: root.#groupUrl, partition: name, ordered: Boolean(root.#outbox) };
      client = new Client(root.#urls, options);
      client.#root = root;
      root.#others.set(name, client);
    }
    return client;
  }

  async query(name, args = {}, options = {}) {
    checkOptions("query", options, ["read", "timeoutMs", "signal"]);
    const { read: wanted = "session", timeoutMs = TIMEOUT_MS, signal } = options;
    // Only a fresh read is sure to see the writes from before this client, and those of an action, whose response has no revision.
    const { ended, covered } = this.#actions;
    const read = wanted === "session" && ended > covered ? "fresh" : wanted;
    const body = encodeArgs(name, args);
    const classOf = () => {
      if (read === "session") return `session; min=${this.revision}`;
      return typeof read === "object" ? `bounded; ms=${read.bounded}` : read;
    };
    const request = () => ({
      method: "POST",
      path: `/q/${encodeURIComponent(name)}`,
      headers: { "flower-read": classOf() },
      body,
    });
    const result = await this.#persist({ timeoutMs, signal }, (state) => this.#attempts(request, state));
    if (read === "fresh") this.#actions.covered = Math.max(this.#actions.covered, ended);
    return result;
  }

  async action(name, args = {}, options = {}) {
    if (Object.hasOwn(Object(options), "key") && options.key !== undefined) {
      throw new TypeError("action(): an action has no idempotency key; schedule it from a mutation");
    }
    const { timeoutMs, signal } = checkOptions("action", options, ["timeoutMs", "signal"]);
    const request = { method: "POST", path: `/a/${encodeURIComponent(name)}`, body: encodeArgs(name, args) };
    try {
      return await this.#persist({ timeoutMs, signal }, (state) => {
        if (state.stop.aborted) throw cancelled(state.stop, state);
        return this.#attempts(() => request, { ...state, once: true, owner: this.#root.#users?.owner() });
      });
    } finally {
      this.#actions.ended++;
    }
  }

  async mutate(name, args = {}, options = {}) {
    checkOptions("mutate", options, ["key", "timeoutMs", "signal", "optimistic"]);
    const { key, timeoutMs, signal, optimistic } = options;
    const updates = optimistic === undefined ? undefined : optimisticUpdates(optimistic);
    this.#update({ pending: this.#connection.pending + 1 });
    const layer = updates && this.#overlay.add(updates);
    let revision;
    const onCommit = (committed) => (revision = committed);
    try {
      // Queued before any callback runs, so that a mutation that a callback makes comes after it.
      const result = this.#mutate(name, args, { key, timeoutMs, signal, onCommit, layer }, this.#outbox);
      if (layer) this.#overlay.publish();
      return await result;
    } finally {
      if (layer) this.#overlay.settle(layer, revision);
      this.#update({ pending: this.#connection.pending - 1 });
    }
  }

  async #mutate(name, args, { key, timeoutMs, signal, onCommit, layer }, outbox) {
    const body = encodeArgs(name, args);
    return this.#persist({ timeoutMs, signal }, async (state) => {
      const users = this.#root.#users;
      const owner = state.stop.aborted ? undefined : users?.owner({ key, queued: outbox?.isBusy });
      if (layer) layer.owner = owner;
      const mutation = { ...state, name, body, key: key ?? uuidv7(), renewable: key === undefined, onCommit, owner };
      try {
        if (outbox) return await outbox.add(mutation, timeoutMs !== undefined);
        return await this.#attempts(() => mutationRequest(mutation), mutation);
      } catch (error) {
        // Another user may well choose the same key, unless it is a random one.
        if (owner && /^[\da-f-]{14}[47][\da-f-]{21}$/.test(mutation.key)) users.rememberFailure(mutation.key, owner);
        throw error;
      }
    });
  }

  watch(name, args, onValue, options = {}) {
    if (typeof onValue !== "function") {
      throw new TypeError("watch(name, args, onValue): onValue must be a function");
    }
    const { onError } = checkOptions("watch", options, ["onError"]);
    const wasClosed = this.#closing.signal.aborted;
    try {
      if (wasClosed) throw this.#closing.signal.reason;
      return this.#watcher.add({ name, args: encodeArgs(name, args ?? {}), onValue, onError });
    } catch (error) {
      // Reported like arguments that the node rejects: later, and not after the watch is stopped.
      const timer = setTimeout(() => {
        if (this.#closing.signal.aborted && !wasClosed) return;
        if (onError) onError(error, { revision: this.revision });
        else complain({}, `watched query ${name} failed`, error);
      }, 0);
      return () => clearTimeout(timer);
    }
  }

  async work(queue, handler, options = {}) {
    checkOptions("work", options, ["concurrency", "leaseMs", "timeoutMs", "signal", "onError", "allPartitions"]);
    const { concurrency, leaseMs, timeoutMs, signal, onError, allPartitions = false } = options;
    if (typeof allPartitions !== "boolean") throw new TypeError("work(): allPartitions must be true or false");
    // Loaded on demand, so that a page without workers needs only this file.
    const { ClusterWorker, QueueWorker } = await import("./worker.js");
    const [Worker, calls] = allPartitions ? [ClusterWorker, this.#clusterCalls(queue)] : [QueueWorker, this.#workerCalls()];
    const worker = new Worker(calls, queue, handler, { concurrency, leaseMs, timeoutMs, onError });
    const stop = linked([this.#closing.signal, signal]);
    await worker.run(stop.signal).finally(stop.end);
  }

  async upload(kind, body, options) {
    const owner = this.#root.#users?.owner({ queued: true });
    return (await this.#files()).upload(kind, body, options, owner);
  }

  async download(kind, id, options) {
    return (await this.#files()).download(kind, id, options);
  }

  async fileUrl(kind, id, options) {
    return (await this.#files()).fileUrl(kind, id, options);
  }

  async #files() {
    const { Transfers } = await import("./files.js");
    return (this.#transfers ??= new Transfers({
      persist: (options, run) => this.#persist(options, run),
      call: (request, options) => this.#persist(options, (state) => this.#attempts(() => request, state)),
      send: (request) => this.#send(request),
      fetch: this.#fetch,
      router: this.#router,
      saw: (revision) => this.#saw(revision),
      unreachable: (cause, key) => unreachable(this.#urls, cause, key),
      ...{ abortable, cancelled, checkOptions, classify, encodeArgs, foreignError, fromProblem },
      ...{ neverSent, pauseOf, problemOf, sleep, uuidv7 },
    }));
  }

  #workerCalls() {
    return {
      partition: this.#partition,
      watch: (...args) => this.watch(...args),
      // A lease must not expire while its renewal waits behind ordered calls.
      mutate: (name, args, options = {}) => (this.#outbox ? this.#mutate(name, args, options) : this.mutate(name, args, options)),
    };
  }

  /** @param {string} queue */
  #clusterCalls(queue) {
    const due = { method: "GET", base: "/v1", path: `/queues/${encodeURIComponent(queue)}/due` };
    return {
      check: (signal) => this.query(`${queue}.next`, {}, { signal }),
      due: (signal) => this.#persist({ signal }, (state) => this.#attempts(() => due, state)),
      // Unlike those of `partition()`, these clients are not kept, since there may be very many.
      open: (partition) => {
        const client = new Client(this.#urls, { fetch: this.#root.#fetch, groupUrl: this.#groupUrl, partition });
        client.#root = this.#root;
        client.#closing = this.#closing;
        return client.#workerCalls();
      },
    };
  }

  close() {
    if (this.#closing.signal.aborted) return;
    for (const client of this.#others.values()) client.close();
    this.#root.#others.delete(this.#partition);
    const closed = new FlowerError("the client is closed", { code: "closed" });
    this.#closing.abort(closed);
    this.#overlay.close();
    this.#update({});
  }

  #saw(revision) {
    if (revision > this.revision) this.revision = revision;
  }

  /**
   * Waits for the result of a token function, within a request's limits.
   * @param {unknown} token
   * @param {{ signal: AbortSignal, tokenMs?: number }} request
   * @param {AbortSignal} [hung]
   */
  async #awaitToken(token, { signal, tokenMs = ATTEMPT_MS }, hung) {
    if (typeof token?.then !== "function") return token;
    const limit = linked([signal, hung], tokenMs);
    try {
      return await abortable(token, limit.signal);
    } catch (error) {
      throw limit.signal.aborted ? new TokenTimeout("the token function did not return in time") : error;
    } finally {
      limit.end();
    }
  }

  /**
   * Waits for the shared refresh. Once a request has given up on it, the next one asks again.
   * @param {{ signal: AbortSignal, tokenMs?: number }} request
   */
  async #awaitRefresh(request) {
    const shared = this.#refreshing;
    try {
      return await this.#awaitToken(shared.token, request, shared.hung.signal);
    } catch (error) {
      if (error instanceof TokenTimeout && Date.now() - shared.since >= REFRESH_HUNG_MS) shared.hung.abort();
      throw error;
    } finally {
      if (this.#refreshing === shared) this.#refreshing = undefined;
    }
  }

  /**
   * @param {boolean} refresh
   * @param {{ signal: AbortSignal, tokenMs?: number, owner?: Owner }} request
   */
  async #authorization(refresh, request) {
    const { owner } = request;
    const asked = owner?.token;
    if (asked) owner.token = undefined;
    if (owner?.deciding) await owner.deciding;
    if (this.#userToken === undefined) {
      const token = typeof this.#token === "function" ? await this.#awaitToken(asked ?? this.#token(), request) : this.#token;
      this.#users?.check(token, owner);
      return token && `Bearer ${token}`;
    }
    if (refresh) this.#refreshing ??= { token: this.#userToken({ refresh }), since: Date.now(), hung: new AbortController() };
    const token = await (this.#refreshing ? this.#awaitRefresh(request) : this.#awaitToken(asked ?? this.#userToken({ refresh }), request));
    // A node without authentication would give any other value full access.
    if (token && !(typeof token === "string" && /^[\w-]+\.[\w-]+\.[\w-]*$/.test(token.trim()))) {
      throw new MalformedToken("userToken must be a JWT, or null for an anonymous caller");
    }
    this.#users?.check(token, owner);
    return token ? `Bearer ${token}` : ANONYMOUS;
  }

  /**
   * Sends a request, and again with a fresh user token if its own is rejected or lacks the partition.
   * `path` is relative to `base`, or else the partition.
   */
  async #send(request, refreshes = 0) {
    const refresh = refreshes > 0;
    // A refresh that is already under way may predate the change that made the node refuse.
    const mayRefresh = !request.streamed && (!refresh || (refreshes === 1 && this.#root.#refreshing !== undefined));
    const { method, base = `/v1/p/${this.#partition}`, path, headers, body, signal } = request;
    const all = { "content-type": "application/json", ...headers };
    let url;
    let asking = true;
    try {
      const authorization = await this.#root.#authorization(refresh, request);
      asking = false;
      if (authorization) all.authorization = authorization;
      new Headers(all);
      url = `${this.#router.url()}${base}${path}`;
    } catch (cause) {
      if (cause?.cause instanceof UserChanged) throw cause;
      const why = `could not build the request: ${cause?.message ?? cause}`;
      const error = new FlowerError(why, { code: NOT_MADE, cause });
      if (asking && !(cause instanceof MalformedToken)) tokenFailures.add(error);
      throw error;
    }
    const response = await (request.fetch ?? this.#fetch)(url, { method, headers: all, body, signal });
    this.#root.#answered = true;
    this.#router.learn(response);
    if ([401, 403].includes(response.status) && mayRefresh && this.#root.#userToken && all.authorization !== ANONYMOUS) {
      const problem = await problemOf(response.clone());
      if (needsFreshToken(problem)) return this.#send(request, refreshes + 1);
    }
    return response;
  }

  /** Calls `run` with the state of a new call. */
  async #persist({ timeoutMs = TIMEOUT_MS, signal }, run) {
    if (Number.isNaN(Number(timeoutMs))) throw new TypeError("timeoutMs must be a number");
    const stop = linked([this.#closing.signal, signal]);
    try {
      return await run({ timeoutMs: Number(timeoutMs), stop: stop.signal, begun: Date.now(), doubt: false });
    } finally {
      stop.end();
    }
  }

  /**
   * Sends until there is a final answer, or the time is up with nothing in doubt.
   * @param {() => object} request
   * @param {CallState} state
   * @param {(request: object) => Promise<Response>} send
   */
  async #attempts(request, state, send = (made) => this.#send(made)) {
    const { timeoutMs, stop, begun, once } = state;
    let { key, doubt } = state;
    const mutates = key !== undefined || once;
    let rejections = 0;
    let error;
    for (let n = 0; ; n++) {
      let wait = pauseOf(n);
      let patience = timeoutMs;
      // Whether retrying past the timeout can reveal the outcome of a mutation that is in doubt.
      let resolvable = true;
      // A mutation that is cut off is in doubt, and tried again whatever the time.
      const left = Math.min(Math.max(begun + timeoutMs - Date.now(), 0), ATTEMPT_MS);
      const attempt = linked([stop], once ? ACTION_MS : mutates ? ATTEMPT_MS : left);
      const tokenMs = doubt ? ATTEMPT_MS : Math.max(left, TOKEN_MIN_MS);
      try {
        const response = await send({ owner: state.owner, ...request(), signal: attempt.signal, tokenMs });
        const result = response.ok ? parseJson(await response.text()) : undefined;
        if (result !== undefined) {
          this.#reached(true);
          const revision = Number(response.headers.get("flower-revision")) || 0;
          this.#saw(revision);
          state.onCommit?.(revision);
          if (response.headers.get("flower-result") !== "not-kept") return result;
          const why = "the mutation committed, but its response was lost and the result is too large to replay";
          error = new FlowerError(why, { code: "result-not-kept", outcome: "applied", key });
          throw error;
        }
        const problem = response.ok ? undefined : await problemOf(response);
        this.#reached(isServed(problem));
        wait = Math.max(wait, retryAfter(response));
        if (problem === undefined) {
          const { rejected, permanent, outage } = classify(response);
          doubt ||= mutates && !rejected;
          resolvable = outage;
          error = foreignError(response, { key, outcome: doubt ? "unknown" : "not-applied" });
          // Another address may not be behind the same proxy.
          if (permanent && ++rejections >= this.#urls.length) throw error;
        } else {
          // A key that was made a moment ago is too old: it never ran, and this clock is behind.
          // With a clock that is right the key is old indeed, and may have run.
          const behind = problem.code === "key-expired" && problem.data?.nowMs - Date.now() > CLOCK_BEHIND_MS;
          if (behind && !doubt && state.renewable) {
            key = uuidAt(problem.data.nowMs);
            Object.assign(state, { key, renewable: false });
            continue;
          }
          doubt ||= mutates && problem.outcome === "unknown";
          // These come from the receipts and speak of all attempts; any other refusal says
          // nothing of an attempt before it that may have happened.
          const all = problem.code.startsWith("fault:") || ["key-reused", "cancelled"].includes(problem.code);
          error = fromProblem(problem, key, doubt && !all ? "unknown" : undefined);
          if (!problem.retryable) {
            this.#saw(problem.revision ?? 0);
            throw error;
          }
          // Somebody has to deploy first.
          if (problem.code === "no-application" && !doubt) throw error;
        }
      } catch (failed) {
        if (failed === error) throw failed;
        const unsent = isUnsent(failed);
        if (unsent) {
          // Never sent; of an attempt before it that says nothing.
          failed.key = key;
          if (doubt) failed.outcome = "unknown";
          const outlasts = key !== undefined && this.#outbox !== undefined && tokenFailures.has(failed);
          if (!outlasts && !(failed.cause instanceof TokenTimeout)) throw failed;
        }
        if (stop.aborted) throw cancelled(stop, { key, doubt: doubt || (mutates && !unsent) }, failed);
        this.#reached(false);
        if (unsent) {
          error = failed;
          resolvable = false;
        } else {
          // The connection broke: whether the request arrived is not known, unless there was none.
          doubt ||= mutates && !neverSent(failed);
          const late = attempt.signal.aborted;
          // What an earlier attempt was told says more than that the time was up.
          if (!late || !error || once) error = unreachable(this.#urls, failed, key);
          const absent = !this.#root.#answered && !late && n + 1 >= this.#urls.length;
          if (absent) patience = Math.min(timeoutMs, ABSENT_MS);
        }
      } finally {
        attempt.end();
      }
      this.#router.rotate(error?.problem !== undefined);
      if (once && doubt) throw Object.assign(error, { outcome: "unknown" });
      if (!(doubt && resolvable) && Date.now() + wait >= begun + patience) throw error;
      try {
        await sleep(wait, stop);
      } catch (cause) {
        throw cancelled(stop, { key, doubt }, cause);
      }
    }
  }
}

/**
 * @typedef {object} CallState
 * @property {number} begun When its timeout started.
 * @property {number} timeoutMs
 * @property {AbortSignal} stop
 * @property {boolean} doubt Whether an attempt may have committed, or may still commit.
 * @property {string} [key] A mutation's idempotency key.
 * @property {boolean} [renewable] Whether the client chose the key, and may choose another.
 * @property {boolean} [once] Whether it has no receipt, and so must not be repeated while in doubt.
 * @property {(revision: number) => void} [onCommit]
 * @property {Owner} [owner]
 *
 * @typedef {CallState & { name: string, body: string, key: string }} Mutation
 */

/** @param {Mutation} mutation */
function mutationRequest({ name, key, body }) {
  return { method: "POST", path: `/m/${encodeURIComponent(name)}`, headers: { "idempotency-key": key }, body };
}

/**
 * @param {AbortSignal} stop
 * @param {{ key?: string, doubt: boolean }} state
 * @param {unknown} [cause]
 */
function cancelled(stop, { key, doubt }, cause = stop.reason) {
  const outcome = doubt ? "unknown" : "not-applied";
  return new FlowerError("the call was cancelled", { code: givenUp(stop), outcome, key, cause });
}

/** Whether a request had no effect, and another token may be accepted. */
const needsFreshToken = (problem) => (TOKEN_REJECTED.includes(problem?.code) || problem?.setting === PARTITION_CLAIM) && problem.outcome !== "unknown";

/** Whether an error response shows a node that is in service. */
const isServed = (problem) => problem !== undefined && !(problem.retryable && problem.status >= 500);

/**
 * The mutations of an ordered client. One request is in flight at a time. It carries the oldest call
 * and those behind it, which the node runs in order until one ends without a receipt. A call that ends
 * in doubt is cancelled before its successors go, because one of its attempts may still be in transit.
 */
class Outbox {
  #client;
  /**
   * `response` is the call's part of a batch's response. A call that is `settled` has been reported.
   * @type {(Mutation & { response?: Response, inFlight?: boolean, settled?: boolean })[]}
   */
  #calls = [];
  #running = false;
  #unbatchedUntil = 0;
  /** When a node last finished a call. */
  #progress = 0;

  constructor(client) {
    this.#client = client;
  }

  /** Whether a new call has to wait for another. */
  get isBusy() {
    return this.#calls.length > 0;
  }

  /**
   * @param {Mutation} mutation
   * @param {boolean} limited Whether its timeout includes the wait for earlier calls.
   */
  add(mutation, limited) {
    const { stop, key, timeoutMs } = mutation;
    if (stop.aborted) throw cancelled(stop, mutation);
    const entry = Object.assign(mutation, { limited });
    const result = new Promise((resolve, reject) => Object.assign(entry, { resolve, reject }));
    const leave = (error) => {
      // The oldest call ends through its own attempts.
      if (entry.started) return;
      entry.doubt ||= Boolean(entry.inFlight) || entry.response !== undefined;
      entry.settled = true;
      entry.reject(error());
    };
    const unfollow = follow(stop, () => leave(() => cancelled(stop, entry)));
    const expire = () => {
      if (entry.doubt || entry.inFlight || entry.response) return;
      leave(() => new FlowerError("timed out waiting for earlier mutations", { code: "timeout", key }));
    };
    const timer = limited && timeoutMs < 2 ** 31 ? setTimeout(expire, timeoutMs) : undefined;
    this.#calls.push(entry);
    // Calls made in the same task share a request.
    if (!this.#running) queueMicrotask(() => this.#drain());
    this.#running = true;
    return result.finally(() => {
      unfollow();
      clearTimeout(timer);
    });
  }

  async #drain() {
    // An abandoned call stays in front until it has a successor.
    while (this.#calls.some((entry) => !entry.settled)) {
      const [first] = this.#calls;
      if (first.settled) {
        if (first.doubt && !(await this.#cancel(first))) continue;
      } else {
        await this.#run(first);
        if (first.doubt) continue;
      }
      this.#calls.shift();
    }
    this.#running = false;
  }

  async #run(entry) {
    entry.started = true;
    if (!entry.limited) entry.begun = Math.max(entry.begun, this.#progress);
    try {
      entry.resolve(await this.#client.run(entry, (request) => this.#send(entry, request)));
      entry.doubt = false;
      this.#progress = Date.now();
    } catch (error) {
      entry.doubt = error.outcome === "unknown";
      if (error.problem?.retryable === false) this.#progress = Date.now();
      entry.reject(error);
    }
    entry.settled = true;
  }

  /** Returns false if that must be tried again before the next call. */
  async #cancel(entry) {
    const { name, body, key, owner } = entry;
    const next = this.#calls.find((other) => !other.settled);
    // The application is retrying the call, and nothing else can commit in between.
    if (next.key === key && next === this.#calls.slice(1).find((other) => other.doubt || !other.settled)) {
      next.doubt = true;
      return true;
    }
    const stop = this.#client.signal;
    const cancel = { name: CANCEL, body: `{"name":${JSON.stringify(name)},"args":${body}}`, key, stop, owner };
    try {
      // Being in doubt, it is retried throughout an outage.
      await this.#client.run({ ...cancel, begun: Date.now(), timeoutMs: TIMEOUT_MS, doubt: true });
    } catch ({ code, message, problem, cause }) {
      // Other errors are the receipt itself, apply to the delayed attempt too, or come from an older node.
      if (code !== NOT_MADE && code !== "token-expired") return true;
      // Without a token, the next call fails as it would have on its own.
      const outcome = next.doubt || next.response ? "unknown" : "not-applied";
      next.reject(new FlowerError(message, { code, outcome, problem, key: next.key, cause }));
      next.settled = true;
      return false;
    }
    return true;
  }

  /** The oldest call and those that can go with it. */
  #batch() {
    const batch = [];
    let chars = 0;
    for (const entry of this.#calls) {
      if (entry.settled && !entry.doubt) continue;
      chars += entry.body?.length;
      // The node would reject the whole batch for one invalid name or key.
      const valid = /^[\w$.-]{1,128}$/.test(entry.name) && /^[!-~]{1,255}$/.test(entry.key);
      if (entry.settled || !valid || !(chars <= BATCH_CHARS) || batch.length === BATCH_CALLS) break;
      if (entry.owner?.deciding || entry.owner?.user.id !== this.#calls[0].owner?.user.id) break;
      batch.push(entry);
    }
    return batch;
  }

  /** One attempt of the oldest call. Returns its response. */
  async #send(first, request) {
    const { response } = first;
    first.response = undefined;
    if (response) return response;
    if (first.owner) await Promise.all(this.#calls.slice(0, BATCH_CALLS).map(({ owner }) => owner.deciding));
    const batch = Date.now() < this.#unbatchedUntil ? [] : this.#batch();
    return (batch.length > 1 && (await this.#sendBatch(batch, request))) || this.#client.send(request);
  }

  /** Returns the first call's response, or undefined if the batch was rejected as a whole. */
  async #sendBatch(batch, { signal, tokenMs, owner }) {
    const calls = batch.map(({ name, key, body }) => `{"name":"${name}","key":${JSON.stringify(String(key))},"args":${body}}`);
    const request = { method: "POST", path: "/mutations", body: `{"calls":[${calls.join(",")}]}`, signal, tokenMs, owner };
    const others = batch.slice(1);
    let doubt = true;
    for (const entry of others) entry.inFlight = true;
    try {
      const response = await this.#client.send(request);
      if (!response.ok) {
        doubt = !(await problemOf(response.clone())) && !classify(response).rejected;
        if (doubt) return response;
        if (response.status < 500 && ![401, 429].includes(response.status)) this.#unbatchedUntil = Date.now() + UNBATCHED_MS;
        return undefined;
      }
      const results = parseJson(await response.text())?.results;
      // Not from Flower: the call treats it like any other success that is not JSON.
      if (!Array.isArray(results) || results.length === 0) return new Response("");
      const responses = results.map(batchResponse);
      doubt = false;
      for (const [at, entry] of others.entries()) entry.response = responses[at + 1];
      // The last call may have met an outdated token, which a request of its own would renew.
      if (!needsFreshToken(results.at(-1).problem)) return responses[0];
      batch[results.length - 1].response = undefined;
      return results.length > 1 ? responses[0] : undefined;
    } catch (error) {
      doubt = !isUnsent(error) && !neverSent(error);
      throw error;
    } finally {
      for (const entry of others) Object.assign(entry, { inFlight: false, doubt: entry.doubt || doubt });
    }
  }
}

/** Turns an element of a batch's results into the response that the call would have had alone. */
function batchResponse({ status, revision, resultKept, result, problem }) {
  const headers = { "flower-revision": String(revision), ...(resultKept === false && { "flower-result": "not-kept" }) };
  return new Response(JSON.stringify(status === 200 ? result : problem), { status, headers });
}

/**
 * Applies a watch's JSON Patch to `value` in place, and returns the result.
 * @param {unknown} value
 * @param {{ op: "add" | "remove" | "replace", path: string, value?: unknown }[]} patch
 */
function patched(value, patch) {
  const root = { "": value };
  for (const { op, path, value } of patch) {
    const names = path.split("/").map((name) => name.replaceAll("~1", "/").replaceAll("~0", "~"));
    const last = names.pop();
    const parent = names.reduce(
      (outer, name) => Object.getOwnPropertyDescriptor(outer, name).value,
      root,
    );
    if (Array.isArray(parent)) {
      parent.splice(Number(last), op === "add" ? 0 : 1, ...(op === "remove" ? [] : [value]));
    } else if (op === "remove") {
      delete parent[last];
    } else {
      const member = { value, enumerable: true, writable: true, configurable: true };
      Object.defineProperty(parent, last, member);
    }
  }
  return root[""];
}

/**
 * A browser allows six HTTP/1.1 connections to a host across all tabs, and a watch stream holds one.
 * Streams therefore announce themselves to the other tabs. The newest stay open and the others poll.
 * A tab that becomes visible counts as new.
 */
class StreamTurn {
  #channel;
  #onChange;
  #id = uuidv7();
  #since = 0;
  /** @type {Set<string>} */
  #newer = new Set();
  #announce = () => {
    if (globalThis.document?.visibilityState === "hidden" && this.#since > 0) return;
    this.#since = Date.now();
    this.#channel.postMessage({ id: this.#id, since: this.#since });
    this.#change(() => this.#newer.clear());
  };
  #withdraw = () => this.#channel.postMessage({ id: this.#id, since: 0 });

  /**
   * Returns undefined where the limit does not apply: outside browsers, and with TLS, which brings HTTP/2.
   * @param {string} url
   * @param {() => void} onChange Called when `polls` has changed.
   */
  static take(url, onChange) {
    const limited = globalThis.location && globalThis.BroadcastChannel && url.startsWith("http:");
    return limited ? new StreamTurn(new URL(url).host, onChange) : undefined;
  }

  constructor(host, onChange) {
    this.#onChange = onChange;
    this.#channel = new BroadcastChannel(`flower-streams ${host}`);
    this.#channel.onmessage = ({ data: { id, since } }) => {
      const newer = since > this.#since || (since === this.#since && id > this.#id);
      this.#change(() => (newer ? this.#newer.add(id) : this.#newer.delete(id)));
    };
    globalThis.addEventListener?.("visibilitychange", this.#announce);
    globalThis.addEventListener?.("pagehide", this.#withdraw);
    this.#announce();
  }

  get polls() {
    return this.#newer.size >= BROWSER_STREAMS;
  }

  /** @param {() => void} apply */
  #change(apply) {
    const before = this.polls;
    apply();
    if (this.polls !== before) this.#onChange();
  }

  end() {
    globalThis.removeEventListener?.("visibilitychange", this.#announce);
    globalThis.removeEventListener?.("pagehide", this.#withdraw);
    this.#withdraw();
    this.#channel.close();
  }
}

/**
 * @typedef {object} Layer The optimistic updates of one mutation.
 * @property {number} serial
 * @property {Map<string, (result: unknown, args: object) => unknown>} updates By query name.
 * @property {number} [revision] Its commit, once that is known.
 * @property {Owner} [owner]
 *
 * @typedef {object} Snapshot A result from the node.
 * @property {string} text
 * @property {number} revision
 * @property {number} serial That of the newest layer when it arrived. It includes no later mutation.
 *
 * @typedef {object} View The state of one watch.
 * @property {string} name
 * @property {string} args
 * @property {(value: unknown, seen: import("./client.js").Seen) => void} onValue
 * @property {Snapshot[]} held Results that may include a pending mutation, oldest first.
 * @property {Snapshot} [base] The result that the layers apply to.
 * @property {Layer[]} applied The layers of the last report.
 * @property {string} [shown] JSON of the last report; absent if the next must be made regardless.
 * @property {FlowerError} [error] A temporary error since the last result.
 */

/**
 * @param {unknown} optimistic
 * @returns {Layer["updates"]}
 */
function optimisticUpdates(optimistic) {
  const entries = Object.entries(optimistic ?? {}).filter(([, update]) => update !== undefined);
  if (typeof optimistic === "object" && entries.every(([, update]) => typeof update === "function")) return new Map(entries);
  throw new TypeError("mutate(): optimistic must be an object like { queryName: (result, args) => newResult }");
}

/**
 * Reports the results of watches, with optimistic updates applied. Only a mutation's response says
 * which revisions include it. A result that arrives before that response is therefore held back, or
 * the update could be applied to a result that already has it.
 */
class Overlay {
  /** @type {Set<View>} */
  #views = new Set();
  /** @type {Layer[]} In the order of their calls. */
  #layers = [];
  #serial = 0;
  /** The revision of the watch stream. */
  #revision = 0;
  #reopen;
  #timer;

  /** @param {() => void} reopen Makes the stream report its revision. */
  constructor(reopen) {
    this.#reopen = reopen;
  }

  /** @returns {View} */
  open(name, args, onValue) {
    const view = { name, args, onValue, held: [], applied: [] };
    this.#views.add(view);
    return view;
  }

  /**
   * Starts a view with the results that an equal one has received.
   * @param {View} view
   * @param {View} equal
   */
  join(view, { base, held }) {
    Object.assign(view, { base, held: [...held] });
    queueMicrotask(() => this.#views.has(view) && this.#report(view));
  }

  /** @param {View} view */
  remove(view) {
    this.#views.delete(view);
  }

  close() {
    this.#views.clear();
    clearTimeout(this.#timer);
  }

  /**
   * Adds a layer, which shows at the next `publish`.
   * @param {Layer["updates"]} updates
   */
  add(updates) {
    const layer = { serial: ++this.#serial, updates };
    this.#layers.push(layer);
    return layer;
  }

  /**
   * @param {Layer} layer
   * @param {number | undefined} revision Its mutation's commit; undefined if that failed.
   */
  settle(layer, revision) {
    if (revision === undefined) this.#layers = this.#layers.filter((other) => other !== layer);
    layer.revision = revision;
    this.publish();
  }

  /**
   * Removes the updates of all other users.
   * @param {string} user
   */
  keepUser(user) {
    this.#layers = this.#layers.filter(({ owner }) => !owner || owner.deciding || owner.user.id === user);
    this.publish();
  }

  /**
   * @param {View} view
   * @param {FlowerError} error
   */
  fail(view, error) {
    if (error.problem ? error.problem.retryable : error.code !== "user-changed") view.error = error;
    else Object.assign(view, { held: [], base: undefined, error: undefined });
  }

  /**
   * Takes a revision of the stream.
   * @param {number} revision
   * @param {Map<View, string>} [changes] JSON of the results that changed.
   */
  advance(revision, changes) {
    // `flower dev` has started again with an empty database.
    if (revision < this.#revision) this.#layers = this.#layers.filter((layer) => layer.revision === undefined);
    this.#revision = revision;
    clearTimeout(this.#timer);
    this.#timer = undefined;
    for (const view of this.#views) {
      if (changes?.has(view)) Object.assign(view, { shown: undefined, error: undefined });
      const text = changes?.get(view) ?? (view.held.at(-1) ?? view.base)?.text;
      if (text === undefined || view.error) continue;
      // Snapshots with one serial are released together, so only the newest matters.
      if (view.held.at(-1)?.serial === this.#serial) view.held.pop();
      view.held.push({ text, revision, serial: this.#serial });
    }
    this.publish(changes?.keys());
  }

  /**
   * Reports the results that have changed.
   * @param {Iterable<View>} [first] The views to report first.
   */
  publish(first = []) {
    // A copy, because callbacks may add and remove views.
    for (const view of new Set([...first, ...this.#views])) if (this.#views.has(view)) this.#report(view);
    if (this.#layers.length === 0) return;
    const views = [...this.#views];
    const isShown = (layer) => views.some((view) => view.applied.includes(layer));
    const isNeeded = (layer) =>
      layer.revision === undefined ||
      (views.length > 0 && layer.revision > this.#revision) ||
      views.some(({ name, base, held }) => layer.updates.has(name) && (base ?? held[0])?.revision < layer.revision);
    this.#layers = this.#layers.filter(isNeeded);
    // If a mutation changes no watched result, the stream says nothing until its next heartbeat.
    if (this.#layers.some((layer) => layer.revision > this.#revision && isShown(layer))) {
      this.#timer ??= setTimeout(() => {
        this.#timer = undefined;
        if (this.#views.size > 0) this.#reopen();
      }, CONFIRM_MS);
    }
  }

  /** @param {View} view */
  #report(view) {
    const layers = this.#layers.filter((layer) => layer.updates.has(view.name));
    const pending = layers.find((layer) => layer.revision === undefined)?.serial ?? Infinity;
    const before = view.base?.text;
    while (view.held[0]?.serial < pending) view.base = view.held.shift();
    if (view.base === undefined) return;
    const { text, revision } = view.base;
    const applied = layers.filter((layer) => !(layer.revision <= revision));
    const same = applied.length === view.applied.length && applied.every((layer, at) => layer === view.applied[at]);
    if (same && text === before && (view.shown !== undefined || view.held.length > 0)) return;
    view.applied = applied;
    let value = JSON.parse(text);
    for (const { updates } of applied) {
      call(() => {
        const updated = updates.get(view.name)(value, JSON.parse(view.args));
        if (updated === undefined) throw new TypeError(`the optimistic update of ${view.name} must return the new result`);
        value = updated;
      });
    }
    let shown = text;
    if (applied.length > 0) call(() => (shown = JSON.stringify(value)));
    if (shown === view.shown) return;
    view.shown = shown;
    call(() => view.onValue(value, { revision, ...(view.error && { error: view.error }) }));
  }
}

/** All watches of a client, over one stream. */
class Watcher {
  #client;
  /** By id. Equal watches share a query, whose `watches` are their views and `onError` callbacks. */
  #queries = new Map();
  /** The newest query of each name and arguments. */
  #newest = new Map();
  /** The node's limit on the queries of a stream, and its error, once that has been reached. */
  #limit = { most: Infinity };
  /** The ids of the queries beyond it, which wait for others to end. */
  #excess = new Set();
  #last = 0;
  #running = false;
  /** Streams in a row that told nothing. */
  #failures = 0;
  /** The stream: what cuts it, the id of its watch once it is open, whether it is being told. */
  #open;
  /** What that has to be told: ids added and removed. */
  #added = new Set();
  #removed = new Set();
  #revision = 0;
  /** What the console was told of the whole watch. */
  #told = {};
  /** @type {StreamTurn | undefined} */
  #turn;
  /** Whether a new query ends the next pause early, through `#wake`. */
  #wakes = false;
  #wake = () => {};

  constructor(client) {
    this.#client = client;
  }

  add({ name, args, onValue, onError }) {
    const key = `${name}\n${args}`;
    const watch = { view: this.#client.overlay.open(name, args, onValue), onError };
    let query = this.#newest.get(key);
    // Its result must not be older than what this client has seen.
    if (query && !query.failure && Math.max(query.since, query.base ? this.#revision : 0) >= this.#client.revision()) {
      this.#client.overlay.join(watch.view, query.watches.values().next().value.view);
    } else {
      query = { id: String(++this.#last), name, args, watches: new Set(), since: this.#client.revision(), told: {} };
      this.#queries.set(query.id, query);
      this.#newest.set(key, query);
      this.#added.add(query.id);
      this.#changed();
      this.#wake();
    }
    query.watches.add(watch);
    return () => {
      if (!query.watches.delete(watch)) return;
      this.#client.overlay.remove(watch.view);
      if (query.watches.size > 0) return;
      this.#queries.delete(query.id);
      if (this.#newest.get(key) === query) this.#newest.delete(key);
      if (!this.#added.delete(query.id) && !this.#excess.delete(query.id)) this.#removed.add(query.id);
      this.#changed();
    };
  }

  /** Fails the newest queries beyond the node's limit, and adds those that fit again. */
  #fit() {
    if (this.#limit.most === Infinity) return;
    for (const [at, id] of [...this.#queries.keys()].entries()) {
      if (at < this.#limit.most) {
        if (this.#excess.delete(id)) this.#added.add(id);
      } else if (this.#queries.has(id) && !this.#excess.has(id)) {
        this.#excess.add(id);
        this.#added.delete(id);
        this.#fail(this.#queries.get(id), this.#limit.error, this.#revision);
      }
    }
  }

  /** Learns the limit from a refusal; false if that has another cause. */
  #isOverLimit(problem) {
    const most = problem?.setting === "FLOWER_LIMIT_WATCH_QUERIES" && Number(/\d+/.exec(problem.detail));
    if (!(most > 0 && most < this.#limit.most)) return false;
    this.#limit = { most, error: fromProblem(problem) };
    return true;
  }

  /** Reports an error to the watches of a query. */
  #fail(query, error, revision, told = query.told, what = `watched query ${query.name} failed`) {
    // The next stream resends the result, which tells the callback that the error is over.
    query.etag = undefined;
    query.failure = JSON.stringify([error.code, error.problem?.detail, error.problem?.data]);
    // A copy, because callbacks may add and stop watches.
    for (const watch of [...query.watches]) {
      if (!query.watches.has(watch)) continue;
      this.#client.overlay.fail(watch.view, error);
      if (watch.onError) call(() => watch.onError(error, { revision }));
      else complain(told, what, error);
    }
  }

  /** Replaces an idle stream with one that starts at the client's revision. */
  reopen() {
    this.#open?.yield(0);
  }

  /** Opens the stream again, without waiting out a refusal of the previous user. */
  userChanged() {
    this.reopen();
    this.#wake();
  }

  /** What a page ends and begins at a time goes together, once it is done with it. */
  #changed() {
    queueMicrotask(() => {
      if (this.#queries.size === 0) this.#open?.cut.abort();
      else if (this.#running) this.#tell();
      else this.#run();
    });
  }

  #wanted(id) {
    const { name, args, etag } = this.#queries.get(id);
    const tag = etag === undefined ? "" : `,"etag":${JSON.stringify(etag)}`;
    return `{"id":"${id}","name":${JSON.stringify(name)},"args":${args}${tag}}`;
  }

  async #run() {
    this.#running = true;
    while (this.#queries.size > 0 && !this.#client.signal.aborted) {
      let least = 0;
      this.#wakes = false;
      try {
        this.#turn ??= StreamTurn.take(this.#client.url(), () => this.#turnChanged());
        least = await this.#stream();
      } catch (error) {
        if (this.#client.signal.aborted) break;
        if (this.#queries.size > 0) this.#client.reached(false);
        const tries = this.#client.answered() ? OUTAGE_TRIES : ABSENT_TRIES;
        if (error?.cause instanceof UserChanged) least = REFUSED_MS;
        if (error instanceof FlowerError) this.#failed(error);
        else this.#failedAfter(tries, this.#client.unreachable(error));
      }
      if (this.#queries.size === 0) break;
      try {
        await this.#pause(least + pauseOf(this.#failures++));
      } catch {
        break;
      }
    }
    this.#turn?.end();
    this.#turn = undefined;
    this.#running = false;
  }

  #turnChanged() {
    if (this.#turn?.polls) return this.#open?.yield();
    this.#wake();
    if (!this.#open?.cut.signal.aborted) this.#tell();
  }

  /** @param {number} ms */
  async #pause(ms) {
    if (!this.#wakes) return sleep(ms, this.#client.signal);
    const early = linked([this.#client.signal]);
    this.#wake = early.abort;
    const rest = this.#added.size === 0 && sleep(ms, early.signal).catch(() => {});
    await Promise.all([rest, sleep(PAUSE_MS, this.#client.signal)]).finally(early.end);
  }

  /** Reports a failure of the stream to its queries. */
  #failed(error, ids = [...this.#queries.keys()]) {
    // A copy, because callbacks may add queries.
    for (const query of ids.filter((id) => !this.#excess.has(id)).map((id) => this.#queries.get(id))) {
      this.#fail(query, error, this.#revision, this.#told, "the watch stream failed");
    }
  }

  /** Reports a temporary error once per outage, after `tries` consecutive failures. */
  #failedAfter(tries, error) {
    if (this.#failures < tries || this.#told.outage) return;
    this.#told.outage = true;
    this.#failed(error);
  }

  /** Handles a response that is not an event stream. Returns the minimum delay before a retry. */
  async #rejected(response) {
    const problem = await problemOf(response);
    const error = problem ? fromProblem(problem) : foreignError(response);
    this.#client.reached(isServed(problem));
    if (this.#isOverLimit(problem)) return 0;
    // A node rejects a stream that has no permitted query, and the page may add one.
    if (["unauthenticated", "forbidden"].includes(problem?.code)) {
      const asked = [...this.#queries.keys()].filter((id) => !this.#added.has(id));
      this.#failed(error, asked);
      this.#wakes = true;
      return REFUSED_MS;
    }
    if (problem ? !problem.retryable : response.ok || classify(response).permanent) {
      this.#failed(error);
      return REFUSED_MS;
    }
    if (problem?.code.endsWith("-quota-exceeded")) this.#failedAfter(QUOTA_TRIES, error);
    else this.#failedAfter(problem && problem.code !== "timeout" ? OUTAGE_TRIES : ABSENT_TRIES, error);
    return retryAfter(response);
  }

  /** One stream, to its end; gives the least pause before the next. */
  async #stream() {
    const cut = linked([this.#client.signal]);
    let [current, yielded, pause] = [false, false, POLL_MS];
    // Frees the connection, once the results are current.
    const giveUp = (ms = POLL_MS) => {
      pause = ms;
      yielded = current;
      this.#wakes = yielded;
      if (yielded) cut.abort();
    };
    this.#open = { cut, id: undefined, telling: false, yield: giveUp, failed: new WeakSet() };
    this.#fit();
    this.#added.clear();
    this.#removed.clear();
    let silence;
    const alive = () => {
      clearTimeout(silence);
      silence = setTimeout(() => cut.abort(), SILENCE_MS);
    };
    alive();
    try {
      const last = Math.max(this.#revision, this.#client.revision());
      const queries = [...this.#queries.keys()].filter((id) => !this.#excess.has(id)).map((id) => this.#wanted(id));
      const response = await this.#client.send({
        method: "POST",
        path: "/watch?patches=true",
        headers: last > 0 ? { "last-event-id": String(last) } : {},
        body: `{"queries":[${queries.join(",")}]}`,
        signal: cut.signal,
      });
      const type = response.headers.get("content-type");
      if (!response.ok || /html|json/.test(type)) {
        this.#client.rotate(/problem/.test(type));
        return await this.#rejected(response);
      }
      const decoder = new TextDecoder();
      let text = "";
      for await (const chunk of chunks(response.body)) {
        alive();
        text += decoder.decode(chunk, { stream: true });
        const frames = text.split("\n\n");
        text = frames.pop();
        for (const frame of frames) {
          const wait = this.#frame(frame);
          if (wait !== undefined) {
            this.#client.rotate(true);
            return wait;
          }
          current ||= /^event: (step|same)$/m.test(frame);
        }
        if (this.#turn?.polls) giveUp();
        if (yielded) return pause;
      }
      if (yielded) return pause;
      this.#client.rotate();
      this.#client.reached(false);
      if (this.#open.id === undefined) this.#failedAfter(ABSENT_TRIES, foreignError(response));
      return 0;
    } catch (error) {
      if (yielded) return pause;
      // Broken, or silent; or nobody watches any more.
      if (this.#queries.size > 0) this.#client.rotate();
      throw error;
    } finally {
      clearTimeout(silence);
      cut.end();
      cut.abort();
      this.#open = undefined;
    }
  }

  /** Takes one frame; gives a pause when the stream is to be left. */
  #frame(text) {
    let name;
    let data = "";
    for (const line of text.split("\n")) {
      if (line.startsWith("event: ")) name = line.slice(7);
      else if (line.startsWith("data: ")) data += line.slice(6);
    }
    if (name === undefined) return undefined;
    const told = JSON.parse(data);
    switch (name) {
      case "open":
        this.#open.id = told.watch;
        this.#tell();
        return undefined;
      case "step": {
        for (const change of told.changes) {
          const query = this.#queries.get(change.q);
          if (query === undefined || change.patch === undefined) continue;
          if (query.base?.etag !== change.base) {
            query.etag = undefined;
            return 0;
          }
          change.value = patched(JSON.parse(query.base.text), change.patch);
        }
        this.#reach(told.to);
        const changes = new Map();
        for (const { q, etag, value } of told.changes) {
          const query = this.#queries.get(q);
          if (query === undefined) continue;
          query.etag = etag;
          query.base = { etag, text: JSON.stringify(value) };
          query.told = {};
          query.failure = undefined;
          for (const { view } of query.watches) changes.set(view, query.base.text);
        }
        this.#client.overlay.advance(told.to, changes);
        return undefined;
      }
      case "same":
        this.#reach(told.to);
        this.#client.overlay.advance(told.to);
        return undefined;
      case "error": {
        if (told.q === undefined) {
          // Reconnecting gets a new token, or else reports the rejection.
          if (TOKEN_REJECTED.includes(told.problem.code)) return 0;
          this.#failed(fromProblem(told.problem));
          return REFUSED_MS;
        }
        const query = this.#queries.get(told.q);
        if (query === undefined) return undefined;
        const { code, detail, data: faultData } = told.problem;
        // A new stream begins with the error that the previous one has reported.
        const isRepeated = !this.#open.failed.has(query) && query.failure === JSON.stringify([code, detail, faultData]);
        this.#open.failed.add(query);
        if (!isRepeated) this.#fail(query, fromProblem(told.problem), told.to);
        return undefined;
      }
      case "moved":
        return told.retryMs;
      default:
        return undefined;
    }
  }

  #reach(revision) {
    this.#failures = 0;
    this.#told = {};
    this.#revision = Math.max(this.#revision, revision);
    this.#client.saw(revision);
    this.#client.reached(true);
  }

  /** Tells the open stream what is watched besides, and no longer. */
  async #tell() {
    const open = this.#open;
    if (open?.id === undefined || open.telling || this.#turn?.polls) return;
    open.telling = true;
    try {
      for (this.#fit(); open === this.#open && this.#added.size + this.#removed.size > 0; this.#fit()) {
        const added = [...this.#added];
        const add = added.map((query) => this.#wanted(query));
        const remove = [...this.#removed];
        this.#added.clear();
        this.#removed.clear();
        const body = `{"remove":${JSON.stringify(remove)},"add":[${add.join(",")}]}`;
        const { most } = this.#limit;
        if (!(await this.#patch(open, body))) {
          if (this.#limit.most < most && open === this.#open) {
            // The node has applied none of it.
            for (const id of added) if (!this.#removed.delete(id)) this.#added.add(id);
            for (const id of remove) this.#removed.add(id);
            continue;
          }
          // A new stream is told everything.
          open.cut.abort();
          return;
        }
      }
    } catch {
      open.cut.abort();
    } finally {
      open.telling = false;
    }
  }

  /** Sends a change to the node that serves the stream; says whether that took it. */
  async #patch(open, body) {
    const attempt = linked([open.cut.signal], ATTEMPT_MS);
    try {
      const path = `/watch/${open.id}`;
      const request = { method: "PATCH", path, headers: {}, body, signal: attempt.signal };
      const response = await this.#client.send(request);
      if (!response.ok) {
        const problem = await problemOf(response);
        if (problem?.status === 413 && !this.#isOverLimit(problem)) this.#failed(fromProblem(problem));
        return false;
      }
      // A body that nobody reads holds its connection.
      await response.arrayBuffer();
      return true;
    } finally {
      attempt.end();
    }
  }
}

/** What a callback throws is its own affair: reported, and no end of the stream. */
function call(callback) {
  try {
    callback();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}

async function* chunks(body) {
  const reader = body.getReader();
  try {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      yield value;
    }
  } finally {
    reader.cancel().catch(() => {});
  }
}
