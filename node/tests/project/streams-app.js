// The application of the tests of streams, forms and mounts. SERVICE is the URL of the test's mock.
import { action, endpoint, mutation, query, t, table, variable } from "@flower/sdk";

const service = variable("SERVICE");
const upstream = (ctx, request, init) => fetch(`${service.get(ctx)}/${new URL(request.url).searchParams.get("from")}`, init);
const slow = { timeoutMs: 600_000 };
const encode = (text) => new TextEncoder().encode(text);

table("notes", { text: t.text(), by: t.text().optional() });
export const note = mutation({ args: { text: t.text() }, allow: (caller) => caller.id !== "banned" }, (tx, { text }) => {
  tx.notes.insert({ text, by: tx.caller.id ?? tx.caller.kind });
  return tx.caller.id ?? tx.caller.kind;
});
export const notes = query({ allow: "anyone" }, (db) => db.notes.all().map(({ text }) => text));
export const secret = query({ internal: true }, () => "secret");

// Responses

export const relay = endpoint(slow, (ctx, request) => upstream(ctx, request));
export const brief = endpoint({ timeoutMs: 1_500 }, (ctx, request) => upstream(ctx, request));
export const shout = endpoint(slow, async (ctx, request) => {
  const upper = new TransformStream({ transform: (text, controller) => controller.enqueue(text.toUpperCase()) });
  const { body } = await upstream(ctx, request);
  return new Response(body.pipeThrough(new TextDecoderStream()).pipeThrough(upper).pipeThrough(new TextEncoderStream()));
});
export const ticks = endpoint(slow, (ctx, request) => {
  let timer;
  request.signal.addEventListener("abort", () => ctx.mutation(note, { text: `aborted ${request.signal.reason.name}` }, ctx.asService));
  const source = {
    start(controller) {
      timer = setInterval(() => controller.enqueue(encode("tick\n")), 5);
    },
    async cancel() {
      clearInterval(timer);
      await ctx.query(notes);
      await ctx.mutation(note, { text: "cancelled" }, ctx.asService);
    },
  };
  return new Response(new ReadableStream(source));
});
export const patient = endpoint(slow, async (ctx, request) => {
  const name = await upstream(ctx, request, { signal: request.signal }).catch(({ name }) => name);
  await ctx.mutation(note, { text: `left early ${name}` }, ctx.asService);
  return new Response();
});
export const failing = endpoint((_, request) => {
  const how = new URL(request.url).searchParams.get("how");
  const endings = {
    error: (controller) => controller.error(new Error("failed on purpose")),
    text: (controller) => controller.enqueue("not bytes"),
    timer: () => new Promise(() => setTimeout(() => JSON.parse("{"), 0)),
  };
  const pull = (controller) => new Promise((resolve) => setTimeout(resolve, 50)).then(() => endings[how](controller));
  return new Response(new ReadableStream({ start: (controller) => controller.enqueue(encode("start")), pull }));
});
export const endless = endpoint(slow, (ctx) => {
  let bytes = 0;
  const source = {
    pull(controller) {
      bytes += 32_768;
      controller.enqueue(new Uint8Array(32_768));
    },
    cancel: () => ctx.mutation(note, { text: `produced ${bytes}` }, ctx.asService),
  };
  return new Response(new ReadableStream(source));
});
/** Each chunk takes a twentieth of the gas that the test allows. */
export const laborious = endpoint(slow, () => {
  let count = 0;
  const pull = async (controller) => {
    await new Promise((resolve) => setTimeout(resolve));
    for (let n = 0; n < 250_000; n++);
    if (++count > 60) controller.close();
    else controller.enqueue(encode("."));
  };
  return new Response(new ReadableStream({ pull }));
});
export const afterwards = endpoint((ctx, request) => {
  ctx.waitUntil(upstream(ctx, request).then(() => ctx.mutation(note, { text: "afterwards" }, ctx.asService)));
  return new Response("at once");
});

// Requests

const large = { ...slow, maxBodyBytes: 12 << 20 };
export const count = endpoint(large, async (_, request) => {
  let bytes = 0;
  for await (const chunk of request.body) bytes += chunk.length;
  return Response.json(bytes);
});
export const mirror = endpoint(large, (_, request) => new Response(request.body));
export const forward = endpoint(large, (ctx, request) => upstream(ctx, request, { method: "PUT", body: request.body }));
export const refuse = endpoint(large, () => new Response("no", { status: 401 }));
export const upload = action(async (ctx, { path, fails, length }) => {
  const chunks = ["a", "b", "c"];
  const pull = (controller) => {
    if (chunks.length > 0) controller.enqueue(encode(chunks.shift()));
    else if (fails) controller.error(new RangeError("failed on purpose"));
    else controller.close();
  };
  const init = { method: "POST", body: new ReadableStream({ pull }), duplex: "half", headers: length ? { "content-length": length } : {} };
  return fetch(`${service.get(ctx)}${path}`, init).then((response) => response.text(), String);
});
export const fanOut = action(async (ctx, { count }) => {
  const responses = await Promise.all(Array.from({ length: count }, () => fetch(`${service.get(ctx)}/chunked`)));
  return (await Promise.all(responses.map((response) => response.text()))).join("");
});

// Forms and decompression

export const form = endpoint(async (_, request) => {
  const received = await request.formData().catch((error) => error);
  return received instanceof Error ? new Response(String(received), { status: 400 }) : new Response(received);
});
export const unzip = endpoint(large, async (_, request) => {
  const format = new URL(request.url).searchParams.get("format");
  return new Response(await new Response(request.body.pipeThrough(new DecompressionStream(format))).text().catch(String));
});
export const timers = action(async () => {
  const order = [];
  for (const [name, ms] of [["c", 20], ["a", 0], ["b", 0]]) setTimeout(() => order.push(name), ms);
  const begun = performance.now();
  await new Promise((resolve) => setTimeout(resolve, 20));
  for (let n = 0; n < 1_100; n++) await new Promise((resolve) => setTimeout(resolve));
  return [order.join(""), performance.now() - begun >= 20];
});

// Mounts and users

const where = (ctx, request) => Response.json([ctx.partition, request.url, ctx.baseUrl, ctx.publicUrl, ctx.clientAddress]);
export const api = endpoint({ path: "/api" }, where);
export const teamApi = endpoint({ path: "/teams/{partition}/api" }, where);
export const asUser = endpoint({ managesPartitions: true }, async (ctx, request) => {
  const { call, user, options } = await request.json();
  const as = user === "token" ? await ctx.authenticate(request, { anyPartition: true }) : user;
  const calls = {
    note: () => ctx.mutation(note, { text: "as" }, { ...options, as }),
    notes: () => ctx.query(notes, {}, { as }).then(() => "read"),
    secret: () => ctx.query(secret, {}, { as }),
  };
  return Response.json(await calls[call]().catch((error) => error.code ?? error.name));
});
