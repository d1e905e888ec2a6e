// An HTTP client for one port, which can be slow on purpose. Its connections close with its scope.

import http from "node:http";
import net from "node:net";
import tls from "node:tls";

export const HOST = "127.0.0.1";
const WRITE_BYTES = 262_144;
const SLOW_READ_MS = 6000;

/**
 * @typedef {object} Options
 * @property {Record<string, string>} [headers]
 * @property {number} [holdMs] The delay of the request body's last byte.
 * @property {number} [bytesPerSecond] Discards a successful response's body at this rate, and disconnects after `SLOW_READ_MS`.
 * @typedef {{ status: number, text: string }} Reply Status 0 is a failed connection.
 */

/** Returns the body, or throws. @param {Reply} reply */
export function expectSuccess({ status, text }) {
  if (status < 200 || status >= 300) throw new Error(`status ${status}: ${text.slice(0, 500)}`);
  return text;
}

export class Client {
  /** @type {Buffer | undefined} */
  #session;
  #agent = Object.assign(new http.Agent({ keepAlive: true, maxFreeSockets: 1024 }), { createConnection: () => this.connect() });

  /** @param {import("./scope.mjs").Scope} scope @param {number} port @param {tls.SecureContext} [secureContext] */
  constructor(scope, port, secureContext) {
    this.scope = scope;
    this.port = port;
    this.secureContext = secureContext;
    this.url = `${secureContext ? "https" : "http"}://${HOST}:${port}`;
  }

  /** A client with connections of its own. */
  fork(scope = this.scope) {
    const client = new Client(scope, this.port, this.secureContext);
    client.#session = this.#session;
    return client;
  }

  /** @returns {net.Socket} */
  connect(protocol = "http/1.1") {
    const { port, secureContext } = this;
    const options = { host: HOST, port, secureContext, ALPNProtocols: [protocol] };
    const socket = secureContext ? tls.connect(options) : net.connect(port, HOST);
    // The option `session` parses it twice, which is most of the cost of a connection.
    if (this.#session) /** @type {tls.TLSSocket & { setSession(session: Buffer): void }} */ (socket).setSession(this.#session);
    socket.on("session", (session) => {
      this.#session = session;
    });
    const destroy = () => socket.destroy();
    return socket.setNoDelay().on("error", destroy).on("close", this.scope.onClose(destroy));
  }

  /**
   * Sends a POST, or a GET if there is no body.
   * @param {string} path @param {object} [body] Bytes, or a value for JSON. @param {Options} options @returns {Promise<Reply>}
   */
  send(path, body, { headers, holdMs, bytesPerSecond } = {}) {
    const bytes = Buffer.isBuffer(body) ? body : Buffer.from(body ? JSON.stringify(body) : "");
    return new Promise((resolve) => {
      const request = http.request({
        agent: this.#agent,
        host: HOST,
        port: this.port,
        path,
        method: body ? "POST" : "GET",
        headers: { "content-type": "application/json", "content-length": bytes.length, ...headers },
      });
      /** @param {Error} error */
      const onError = (error) => resolve({ status: 0, text: error.message });
      request.on("error", onError).on("response", (response) => this.#read(response, bytesPerSecond).then(resolve, onError));
      this.#write(request, bytes, holdMs).catch(onError);
    });
  }

  /** Like `send`, but parses the response, and throws on a failure. @param {string} path @param {object} [body] @param {Options} [options] */
  async json(path, body, options) {
    return JSON.parse(expectSuccess(await this.send(path, body, options)));
  }

  /** @param {http.ClientRequest} request @param {Buffer} bytes @param {number} [holdMs] */
  async #write(request, bytes, holdMs) {
    if (!holdMs) return request.end(bytes);
    const hold = this.scope.sleep(holdMs);
    const start = bytes.subarray(0, -1);
    // In one write, TLS would keep an encrypted copy of the whole body.
    for (let offset = 0; offset < start.length && !request.destroyed; offset += WRITE_BYTES) {
      await new Promise((resolve) => request.write(start.subarray(offset, offset + WRITE_BYTES), resolve));
    }
    await hold;
    return request.end(bytes.subarray(-1));
  }

  /** @param {http.IncomingMessage} response @param {number} [bytesPerSecond] */
  async #read(response, bytesPerSecond) {
    const status = response.statusCode ?? 0;
    const giveUpMs = performance.now() + SLOW_READ_MS;
    const chunks = [];
    for await (const chunk of response) {
      if (!bytesPerSecond || status !== 200) chunks.push(chunk);
      else if (performance.now() < giveUpMs) await this.scope.sleep((chunk.length / bytesPerSecond) * 1000);
      else break;
    }
    return { status, text: Buffer.concat(chunks).toString() };
  }
}
