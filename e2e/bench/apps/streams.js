// Bodies whose every chunk passes through JavaScript.
import { endpoint } from "@flower/sdk";

// Each chunk is filled with its own number.
export const write = endpoint({ timeoutMs: 100_000 }, async (_ctx, request) => {
  /** @type {{ chunks: number, chunkBytes: number }} */
  const { chunks, chunkBytes } = await request.json();
  let sent = 0;
  const body = new ReadableStream({
    pull(controller) {
      if (sent < chunks) controller.enqueue(new Uint8Array(chunkBytes).fill(sent++));
      else controller.close();
    },
  });
  return new Response(body);
});

export const read = endpoint({ maxBodyBytes: 100_000_000, timeoutMs: 100_000 }, async (_ctx, request) => {
  const reader = /** @type {ReadableStream<Uint8Array>} */ (request.body).getReader();
  let length = 0;
  for (let next = await reader.read(); !next.done; next = await reader.read()) length += next.value.length;
  return Response.json(length);
});
