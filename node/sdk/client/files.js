// The transfers behind `client.upload()`, `client.download()` and `client.fileUrl()`.

/**
 * @import { CallOptions, DownloadOptions, FileBody, FileUrlOptions, FlowerError, Problem, UploadOptions } from "./client.js"
 * @typedef {(url: string, init: RequestInit) => Promise<Response>} Fetch
 * @typedef {{ method: string, path: string, headers?: Record<string, string>, signal?: AbortSignal, fetch?: Fetch, owner?: object, streamed?: boolean }} Call
 * @typedef {{ stop: AbortSignal, timeoutMs: number, key?: string, doubt: boolean }} State
 */
/**
 * What a transfer needs from client.js.
 * @typedef {object} Client
 * @property {<T>(options: CallOptions, run: (state: State) => Promise<T>) => Promise<T>} persist
 * @property {(call: Call, options: CallOptions) => Promise<unknown>} call Retries a request for JSON.
 * @property {(call: Call) => Promise<Response>} send
 * @property {Fetch} fetch
 * @property {{ url(): string, rotate(responded: boolean): void }} router
 * @property {(revision: number) => void} saw
 * @property {(cause: unknown, key?: string) => FlowerError} unreachable
 * @property {(stop: AbortSignal, state: State, cause?: unknown) => FlowerError} cancelled
 * @property {(problem: Problem, key?: string) => FlowerError} fromProblem
 * @property {(response: Response, state: { key?: string }) => FlowerError} foreignError
 * @property {(response: Response) => Promise<Problem | undefined>} problemOf
 * @property {(response: Response) => { rejected: boolean, permanent: boolean }} classify
 * @property {(error: unknown) => boolean} neverSent
 * @property {(attempt: number) => number} pauseOf
 * @property {(ms: number, signal: AbortSignal) => Promise<void>} sleep
 * @property {<T>(promise: Promise<T>, signal: AbortSignal) => Promise<T>} abortable
 * @property {<T>(method: string, options: T, known: string[]) => T} checkOptions
 * @property {(name: string, args: unknown) => string} encodeArgs
 * @property {() => string} uuidv7
 */

/** A larger upload is checked first. A refusal in the middle of a body looks like a broken connection. */
const CHECK_BYTES = 256 * 1024;
/** Further uploads wait, which leaves some of a browser's connections to other calls. */
const MAX_UPLOADS = 3;
/** The most bytes between two reports of an upload's progress. */
const SLICE_BYTES = 256 * 1024;

/**
 * @param {string} method
 * @param {unknown[]} names A kind of file, and perhaps an id.
 */
function pathOf(method, ...names) {
  // An empty name or ".." would reach another route.
  if (names.every((name) => typeof name === "string" && /^[\w$-]+$/.test(name))) return `/files/${names.join("/")}`;
  throw new TypeError(`${method}(): ${JSON.stringify(names)} is not a kind of file${names.length > 1 ? " and an id" : ""}`);
}

/**
 * @param {FileBody} body
 * @returns {Blob | ReadableStream<Uint8Array>}
 */
function sourceOf(body) {
  const tag = Object.prototype.toString.call(body).slice(8, -1);
  if (["Blob", "File", "ReadableStream"].includes(tag)) return /** @type {Blob} */ (body);
  if (typeof body === "string" || tag === "ArrayBuffer" || ArrayBuffer.isView(body)) return new Blob([/** @type {BlobPart} */ (body)]);
  throw new TypeError("upload(kind, body): body must be a Blob, a File, a string, bytes or a ReadableStream");
}

/**
 * Passes bytes on, and reports their count.
 * @param {(loaded: number) => void} [report]
 * @returns {TransformStream<Uint8Array, Uint8Array>}
 */
function counter(report) {
  let loaded = 0;
  return new TransformStream({
    transform(chunk, controller) {
      controller.enqueue(chunk);
      loaded += chunk.byteLength;
      report?.(loaded);
    },
  });
}

/**
 * Reads a blob in slices. Its own stream may be one chunk.
 * @param {Blob} blob
 * @returns {ReadableStream<Uint8Array>}
 */
function slices(blob) {
  let at = 0;
  return new ReadableStream({
    async pull(controller) {
      if (at >= blob.size) return controller.close();
      at += SLICE_BYTES;
      controller.enqueue(new Uint8Array(await blob.slice(at - SLICE_BYTES, at).arrayBuffer()));
    },
  });
}

/**
 * Sends a blob with `XMLHttpRequest`, because a browser's `fetch` does not report an upload's progress.
 * @param {string} url
 * @param {RequestInit} init
 * @param {Blob} blob
 * @param {(loaded: number) => void} report
 * @returns {Promise<Response>}
 */
function postWithProgress(url, { headers, signal }, blob, report) {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const request = new XMLHttpRequest();
    const abort = () => request.abort();
    request.open("POST", url);
    for (const [name, value] of Object.entries(headers ?? {})) request.setRequestHeader(name, value);
    request.upload.onprogress = ({ loaded }) => report(loaded);
    request.onloadend = () => {
      signal?.removeEventListener("abort", abort);
      if (request.status === 0) return reject(new TypeError("the connection failed"));
      const received = new Headers();
      for (const line of request.getAllResponseHeaders().split("\r\n")) {
        const [name, ...value] = line.split(":");
        if (name) received.append(name, value.join(":"));
      }
      resolve(new Response(request.responseText || null, { status: request.status, headers: received }));
    };
    signal?.addEventListener("abort", abort);
    request.send(blob);
  });
}

/** The file transfers of one partition's client. */
export class Transfers {
  #client;
  /** @type {Set<Promise<unknown>>} */
  #uploads = new Set();

  /** @param {Client} client */
  constructor(client) {
    this.#client = client;
  }

  /**
   * @param {string} kind
   * @param {FileBody} body
   * @param {UploadOptions} options
   * @param {object} [owner] The user as whom all its requests must be sent.
   * @returns {Promise<string>}
   */
  upload(kind, body, options = {}, owner = undefined) {
    const client = this.#client;
    client.checkOptions("upload", options, ["name", "type", "fields", "key", "onProgress", "timeoutMs", "signal"]);
    const source = sourceOf(body);
    const file = /** @type {Partial<File>} */ (source);
    const { name = file.name, type = file.type || "application/octet-stream", fields, key = client.uuidv7() } = options;
    const query = new URLSearchParams(name === undefined ? {} : { name });
    if (fields !== undefined) query.set("fields", client.encodeArgs(`an upload to ${kind}`, fields));
    if (file.size !== undefined) query.set("size", String(file.size));
    const headers = { "content-type": type, "idempotency-key": key };
    const call = { method: "POST", path: `${pathOf("upload", kind)}?${query}`, headers, owner };
    const { onProgress } = options;
    const report = onProgress && ((/** @type {number} */ loaded) => onProgress({ loaded, total: file.size }));
    return client.persist(options, async (begun) => {
      const state = { ...begun, key };
      while (this.#uploads.size >= MAX_UPLOADS && !state.stop.aborted) {
        await client.abortable(Promise.race(this.#uploads), state.stop).catch(() => {});
      }
      if (state.stop.aborted) throw client.cancelled(state.stop, state);
      const sent = this.#upload(call, source, report, state).finally(() => this.#uploads.delete(sent));
      this.#uploads.add(sent);
      return sent;
    });
  }

  /**
   * @param {Call} call
   * @param {Blob | ReadableStream<Uint8Array>} source
   * @param {((loaded: number) => void) | undefined} report
   * @param {State} state
   * @returns {Promise<string>}
   */
  async #upload(call, source, report, state) {
    const client = this.#client;
    const blob = "size" in source ? source : undefined;
    /** @type {Fetch} */
    const fetch = (url, init) => {
      if (blob && report && globalThis.XMLHttpRequest) return postWithProgress(url, init, blob, report);
      // Node keeps a copy of the whole body unless redirects are errors.
      if (blob && !report) return client.fetch(url, { ...init, body: blob, redirect: "error" });
      const body = ("size" in source ? slices(source) : source).pipeThrough(counter(report));
      return client.fetch(url, /** @type {RequestInit} */ ({ ...init, body, duplex: "half", redirect: "error" }));
    };
    /** @param {number} attempt */
    const send = async (attempt) => {
      if (attempt > 0 || !(blob && blob.size <= CHECK_BYTES)) {
        await client.call({ ...call, path: `${call.path}&check` }, { timeoutMs: state.timeoutMs, signal: state.stop });
      }
      const response = await client.send({ ...call, signal: state.stop, fetch, streamed: !blob });
      // Read here, so that a response that is cut off is retried.
      return new Response((await response.text()) || null, response);
    };
    // A stream can be sent only once.
    const response = await this.#retry(send, blob ? state : { ...state, timeoutMs: 0 });
    const row = await response.json().catch(() => null);
    if (typeof row?.id !== "string") throw Object.assign(client.foreignError(response, state), { outcome: "unknown" });
    client.saw(Number(response.headers.get("flower-revision")));
    return row.id;
  }

  /**
   * @param {string} kind
   * @param {string} id
   * @param {DownloadOptions} options
   */
  async download(kind, id, options = {}) {
    const client = this.#client;
    const { range, onProgress, signal } = client.checkOptions("download", options, ["range", "onProgress", "timeoutMs", "signal"]);
    const call = { method: "GET", path: pathOf("download", kind, id), headers: {} };
    if (range !== undefined) {
      const { start = 0, end = Number.MAX_SAFE_INTEGER } = client.checkOptions("download", range, ["start", "end"]);
      if (!(Number.isSafeInteger(start) && Number.isSafeInteger(end) && start >= 0 && start < end)) {
        throw new TypeError("download(): range must be { start, end }, with integers and 0 <= start < end");
      }
      call.headers = { range: `bytes=${start}-${end - 1}` };
    }
    const response = await client.persist(options, (state) => this.#retry(() => client.send({ ...call, signal: state.stop }), state));
    // A proxy's sign-in page must not pass for the file.
    if (!/^(W\/)?"[0-9a-f]{64}/.test(response.headers.get("etag") ?? "")) throw client.foreignError(response, {});
    const total = Number(response.headers.get("content-length") ?? Number.NaN);
    const report = onProgress && ((/** @type {number} */ loaded) => onProgress({ loaded, total: total >= 0 ? total : undefined }));
    return report || signal ? new Response(response.body?.pipeThrough(counter(report), { signal }), response) : response;
  }

  /**
   * @param {string} kind
   * @param {string} id
   * @param {FileUrlOptions} options
   */
  async fileUrl(kind, id, options = {}) {
    const client = this.#client;
    const { expiresInMs, download } = client.checkOptions("fileUrl", options, ["expiresInMs", "download", "timeoutMs", "signal"]);
    const query = expiresInMs === undefined ? "" : `?expiresInMs=${encodeURIComponent(expiresInMs)}`;
    const link = await client.call({ method: "POST", path: `${pathOf("fileUrl", kind, id)}/link${query}` }, options);
    const url = new URL(client.router.url() + /** @type {{ path: string }} */ (link).path);
    if (download) url.searchParams.set("download", "1");
    return url.href;
  }

  /**
   * Sends until a response is a success, an error is final, or the timeout has passed since the first
   * failure. A transfer itself has no time limit.
   * @param {(attempt: number) => Promise<Response>} send
   * @param {State} state
   */
  async #retry(send, state) {
    const client = this.#client;
    let deadline;
    for (let attempt = 0; ; attempt++) {
      let failure;
      try {
        const response = await send(attempt);
        if (response.ok) return response;
        failure = await this.#refusal(response, state);
      } catch (cause) {
        // The client's own errors come from a request that has been retried, or could not be made.
        const own = /** @type {FlowerError} */ (cause).name === "FlowerError" && cause !== state.stop.reason;
        const error = own ? /** @type {FlowerError} */ (cause) : client.unreachable(cause, state.key);
        failure = { error, final: own, doubt: !own && !client.neverSent(cause) };
      }
      state.doubt ||= failure.doubt && state.key !== undefined;
      const error = Object.assign(failure.error, { key: state.key }, state.doubt && { outcome: "unknown" });
      if (state.stop.aborted) throw client.cancelled(state.stop, state, error);
      if (failure.final) throw error;
      client.router.rotate(error.problem !== undefined);
      deadline ??= Date.now() + state.timeoutMs;
      const pause = client.pauseOf(attempt);
      if (Date.now() + pause >= deadline) throw error;
      await client.sleep(pause, state.stop).catch((cause) => Promise.reject(client.cancelled(state.stop, state, cause)));
    }
  }

  /**
   * @param {Response} response
   * @param {State} state
   */
  async #refusal(response, { key }) {
    const client = this.#client;
    const problem = await client.problemOf(response);
    if (problem) {
      const final = !problem.retryable || problem.code === "no-application";
      return { error: client.fromProblem(problem, key), final, doubt: problem.outcome === "unknown" };
    }
    const { rejected, permanent } = client.classify(response);
    return { error: client.foreignError(response, { key }), final: permanent, doubt: !rejected };
  }
}
