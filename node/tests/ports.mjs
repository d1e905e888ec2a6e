// Loopback ports for tests that run in many processes at once. `support/ports.rs` explains the scheme.

import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";

const FIRST_PORT = 20_020;
const BLOCK_SIZE = 20;
const BLOCKS = 499;

/** A server on this port, or null if the port is taken. */
async function listen(port) {
  const server = createServer().listen(port, "127.0.0.1");
  return once(server, "listening").then(
    () => server,
    () => null,
  );
}

export async function areFree(first, count) {
  for (let port = first; port < first + count; port++) {
    const server = await listen(port);
    if (!server) return false;
    await once(server.close(), "close");
  }
  return true;
}

/** The first of 19 consecutive free ports, which no other test takes until this process exits. */
export async function reservePorts() {
  const start = randomInt(BLOCKS);
  for (let n = 0; n < BLOCKS; n++) {
    const port = FIRST_PORT + BLOCK_SIZE * ((start + n) % BLOCKS);
    const lock = await listen(port);
    if (!lock) continue;
    lock.unref();
    if (await areFree(port + 1, BLOCK_SIZE - 1)) return port + 1;
    lock.close();
  }
  throw new Error("no block of ports is free");
}
