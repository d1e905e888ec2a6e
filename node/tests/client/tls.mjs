// The client over TLS, through a terminating proxy in front of `flower dev`.
// Usage, in a directory with tls.crt and tls.key: tls.mjs PORT TRUSTED

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createConnection } from "node:net";
import { pipeline } from "node:stream";
import { createServer } from "node:tls";
import { connect } from "../../sdk/client/client.js";

const [nodePort, trusted] = process.argv.slice(2);
const identity = { cert: readFileSync("tls.crt"), key: readFileSync("tls.key") };
const proxy = createServer(identity, (socket) => {
  pipeline(socket, createConnection(nodePort, "127.0.0.1"), socket, () => {});
});
await once(proxy.listen(0, "127.0.0.1"), "listening");
const { port } = proxy.address();

const bump = (url, timeoutMs) =>
  connect(url).mutate("bump", { key: "a" }, { timeoutMs, signal: AbortSignal.timeout(120_000) });
// A failed handshake sends nothing, so the mutation is not in doubt and is not retried forever.
const rejected = (url, message) => assert.rejects(bump(url, 0), { code: "unreachable", outcome: "not-applied", message });

if (trusted === "true") {
  await rejected(`https://localhost:${port}`, /does not match/);
  assert.equal(await bump(`https://127.0.0.1:${port}`), 1);
} else {
  await rejected(`https://127.0.0.1:${port}`, /self.signed certificate/);
  await rejected(`https://127.0.0.1:${nodePort}`, /SSL/);
}
process.exit(0);
