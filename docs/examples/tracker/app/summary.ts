import { endpoint, query, secret, t, variable } from "@flower/sdk";
import OpenAI from "openai";
import { refuse } from "./http";

const modelUrl = variable("MODEL_URL", { default: "https://api.openai.com/v1" });
const modelName = variable("MODEL_NAME", { default: "gpt-4o-mini" });
const modelKey = secret("MODEL_KEY", { optional: true });

/** The text of an issue and its latest comments; null if it has been deleted. */
export const thread = query({ args: { issue: t.id("issues") }, allow: "users" }, (db, { issue }) => {
  const row = db.issues.get(issue);
  const comments = db.comments.byIssue.range({ issue }).desc().take(20).all().toReversed();
  return row && [row.title, row.description, ...comments.map(({ text }) => text)].join("\n\n");
});

/** Streams a model's summary of the issue in the parameter `issue`, as plain text. */
export const summary = endpoint({ path: "/teams/{partition}/summary", timeoutMs: 120_000 }, async (ctx, request) => {
  const issue = new URL(request.url).searchParams.get("issue") ?? "";
  // As the user, so that the rule of `thread` decides.
  const content = await ctx.query(thread, { issue }, { as: await ctx.authenticate(request) }).catch((error) => {
    if ([400, 401, 403].includes(error.status)) return refuse(error.status, error.message);
    throw error;
  });
  if (typeof content !== "string") return content ?? refuse(404, "The issue has been deleted");
  const apiKey = modelKey.get(ctx);
  if (!apiKey) return refuse(404, "Summaries need the secret MODEL_KEY");

  const completion = new OpenAI({ apiKey, baseURL: modelUrl.get(ctx) }).chat.completions.create(
    {
      model: modelName.get(ctx),
      stream: true,
      messages: [
        { role: "system", content: "Summarize this issue and its comments in three sentences." },
        { role: "user", content },
      ],
    },
    { signal: request.signal },
  );
  // The cause belongs in the log, not on the user's page.
  const chunks = await completion.catch(console.error);
  if (!chunks) return refuse(502, "The model service has failed");
  const source: UnderlyingDefaultSource<string> = {
    async start(controller) {
      let isFinished = false;
      for await (const { choices } of chunks) {
        controller.enqueue(choices[0]?.delta.content ?? "");
        isFinished ||= Boolean(choices[0]?.finish_reason);
      }
      if (!isFinished) throw new Error("the model's response ended early");
      controller.close();
    },
  };
  const headers = { "content-type": "text/plain; charset=utf-8", "cache-control": "no-store" };
  return new Response(new ReadableStream(source).pipeThrough(new TextEncoderStream()), { headers });
});
