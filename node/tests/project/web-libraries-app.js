// The source of an application for each library.

const openai = `import { action, endpoint } from "@flower/sdk";
import OpenAI from "openai";
const client = () => new OpenAI({ apiKey: "sk-mock" });
const question = { model: "mock", messages: [{ role: "user", content: "Hi" }] };
export const ask = action(() => client().chat.completions.create(question).then(({ choices }) => choices[0].message.content, ({ status }) => status));
export const upload = action(async () => (await client().files.create({ file: new File(["a,b"], "rows.csv"), purpose: "batch" })).id);
export const chat = endpoint(async (_, { signal }) => {
  const chunks = await client().chat.completions.create({ ...question, stream: true }, { signal });
  async function* words() {
    for await (const { choices } of chunks) yield choices[0].delta.content ?? "";
  }
  return new Response(ReadableStream.from(words()).pipeThrough(new TextEncoderStream()));
});`;

const anthropic = `import Anthropic from "@anthropic-ai/sdk";
import { action, endpoint } from "@flower/sdk";
const client = () => new Anthropic({ apiKey: "sk-mock" });
const question = { model: "mock", max_tokens: 10, messages: [{ role: "user", content: "Hi" }] };
export const ask = action(() => client().messages.create(question).then(({ content }) => content[0].text, ({ status }) => status));
export const chat = endpoint(() => {
  const message = client().messages.stream(question);
  const source = {
    async start(controller) {
      await message.on("text", (text) => controller.enqueue(text)).finalMessage();
      controller.close();
    },
    cancel: () => message.abort(),
  };
  return new Response(new ReadableStream(source).pipeThrough(new TextEncoderStream()));
});`;

const ai = `import { createOpenAI } from "@ai-sdk/openai";
import { action, endpoint } from "@flower/sdk";
import { generateText, streamText } from "ai";
const question = () => ({ model: createOpenAI({ apiKey: "sk-mock" }).chat("mock"), prompt: "Hi" });
export const ask = action(() => generateText(question()).then(({ text }) => text, ({ statusCode }) => statusCode));
export const chat = endpoint((_, { signal }) => streamText({ ...question(), abortSignal: signal }).toTextStreamResponse());
export const events = endpoint(() => streamText(question()).toUIMessageStreamResponse());`;

const hono = `import { endpoint } from "@flower/sdk";
import { Hono } from "hono";
import { getCookie, setCookie } from "hono/cookie";
import { cors } from "hono/cors";
import { streamSSE } from "hono/streaming";
const app = new Hono().basePath("/api").use(cors());
app.post("/forms/:id", async (c) => {
  const { title, file } = await c.req.parseBody();
  setCookie(c, "seen", getCookie(c, "name"));
  return c.json([c.req.param("id"), title, file.name, await file.text()]);
});
app.get("/events", (c) =>
  streamSSE(c, async (stream) => {
    for (const data of ["a", "b"]) await stream.writeSSE({ data }).then(() => stream.sleep(1));
  }),
);
export const api = endpoint({ path: "/api" }, (ctx, request) => app.fetch(request, {}, ctx));`;

const s3 = `import { GetObjectCommand, ListObjectsV2Command, PutObjectCommand, S3Client } from "@aws-sdk/client-s3";
import { action } from "@flower/sdk";
export const store = action(async (_, { Body }) => {
  const client = new S3Client({ region: "eu-west-1", credentials: { accessKeyId: "id", secretAccessKey: "key" } });
  await client.send(new PutObjectCommand({ Bucket: "shop", Key: "a b", Body }));
  const object = await client.send(new GetObjectCommand({ Bucket: "shop", Key: "a b" }));
  const { Contents } = await client.send(new ListObjectsV2Command({ Bucket: "shop" }));
  const missing = await client.send(new GetObjectCommand({ Bucket: "shop", Key: "none" })).catch(({ name }) => name);
  return [await object.Body.transformToString(), Contents.map(({ Key }) => Key), missing];
});`;

export const apps = { openai, anthropic, ai, hono, s3 };
