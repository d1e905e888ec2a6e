import { once } from "node:events";
import { createServer } from "node:http";

/** Serves HTTP on a free port of `host` until the test ends, and returns the URL. */
export async function listen(t, host, handler) {
  const server = createServer(handler);
  await once(server.listen(0, host), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://${host}:${server.address().port}`;
}
