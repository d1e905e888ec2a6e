import { endpoint } from "@flower/sdk";
import script from "../dist/web.js" with { type: "text" };
import html from "../web/index.html" with { type: "text" };
import style from "../web/style.css" with { type: "text" };
import { issuer } from "./auth";
import { refuse, subpath } from "./http";

const FILES = new Map([
  ["", { type: "text/html", body: html }],
  ["main.js", { type: "text/javascript", body: script }],
  ["style.css", { type: "text/css", body: style }],
]);

/** Serves the web page at `/v1/p/_/http/web`. */
export const web = endpoint((ctx, request) => {
  const path = subpath(request);
  if (path === "config.json") return Response.json({ hasProvider: issuer.get(ctx) !== undefined });
  const file = FILES.get(path);
  if (!file) return refuse(404, "Not found");
  // This replaces Flower's default policy, under which a page runs no script.
  const policy = [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "img-src 'self' data:",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ];
  const headers = { "content-type": `${file.type}; charset=utf-8`, "content-security-policy": policy.join("; ") };
  return new Response(file.body, { headers });
});
