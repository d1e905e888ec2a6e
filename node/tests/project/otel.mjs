// The standard OTEL_* variables, the status of spans and the retries of exports, against a mock receiver.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { mockService } from "./actions-support.mjs";
import { eventually, startDev } from "./dev-cluster.mjs";

const APP = `
import { endpoint, mutation } from "@flower/sdk";
export const write = mutation(() => {});
export const relay = endpoint(async (ctx, request) => {
  await ctx.mutation(write, {}, ctx.asService);
  const { status } = await fetch(await request.text());
  return new Response(null, { status });
});
`;
const STATE = "vendor=1,other=2";
const values = (attributes) => Object.fromEntries(attributes.map(({ key, value }) => [key, value.stringValue ?? Number(value.intValue)]));

/** Starts nodes whose first export is refused. */
async function traced(t, path, env, groups = 1) {
  const service = await mockService(t);
  const exports = () => service.received(path);
  service.route(path, (response) => response.writeHead(exports().length === 1 ? 503 : 200).end());
  for (const status of [200, 404, 503]) service.route(`/${status}`, (response) => response.writeHead(status).end());
  const dev = await startDev(t, APP, { groups, env: { FLOWER_LOG: "warn,openraft=off", ...env(service.url) } });
  const batches = () => exports().slice(1).map(({ body }) => JSON.parse(body).resourceSpans[0]);
  const spans = () => batches().flatMap(({ scopeSpans }) => scopeSpans[0].spans);
  /** Requests a path in a new trace, and returns its id. */
  async function call(target, status, flags = "01") {
    const trace = randomBytes(16).toString("hex");
    const headers = { traceparent: `00-${trace}-00f067aa0ba902b7-${flags}`, tracestate: STATE };
    await fetch(`${dev.url}/v1/p/${target}`, { method: target.includes("http") ? "PUT" : "POST", headers, body: `${service.url}/${status}` });
    return trace;
  }
  const span = (trace, name) => eventually(() => spans().find((one) => one.traceId === trace && one.name === name) ?? assert.fail(`no ${name}`));
  return { dev, service, exports, batches, spans, call, span };
}

test("spans follow the conventions for HTTP, and reach the receiver that OTEL_* names", async (t) => {
  const env = (url) => ({
    OTEL_EXPORTER_OTLP_ENDPOINT: `${url}/base/`,
    OTEL_EXPORTER_OTLP_HEADERS: "x-key=unused",
    OTEL_EXPORTER_OTLP_TRACES_HEADERS: "x-key=a+b%20c==, x-team = 7",
    OTEL_SERVICE_NAME: "shop",
    OTEL_RESOURCE_ATTRIBUTES: "service.name=unused,deployment.environment.name=test",
    OTEL_EXPORTER_OTLP_TIMEOUT: "soon",
  });
  const { dev, service, exports, batches, spans, call, span } = await traced(t, "/base/v1/traces", env, 2);
  await dev.flower("partition create acme --group 1");
  for (const [status, server, client] of [[200, false, false], [404, false, true], [503, true, true]]) {
    const trace = await call("acme/http/relay", status);
    const request = await span(trace, "fetch 127.0.0.1");
    const root = await eventually(() => spans().find((one) => one.traceId === trace && one.parentSpanId === "00f067aa0ba902b7") ?? assert.fail());
    for (const [one, method, isError] of [[root, "PUT", server], [request, "GET", client]]) {
      const { "http.request.method": used, "http.response.status_code": code, "error.type": type } = values(one.attributes);
      assert.deepEqual([used, code, type, one.status.code === 2], [method, status, isError ? `${status}` : undefined, isError]);
    }
    const [{ headers }] = service.received(`/${status}`);
    assert.deepEqual([headers.traceparent, headers.tracestate], [`00-${trace}-${request.spanId}-01`, STATE]);
    assert.deepEqual([root.traceState, (await span(trace, "commit")).traceState], [STATE, STATE]);
  }
  const refused = await span(await call("_/m/write"), "mutation write");
  assert.deepEqual([refused.status.code, values(refused.attributes)["http.response.status_code"]], [0, 400]);

  const [first, ...later] = exports();
  assert.ok(later.some(({ body }) => body === first.body));
  assert.deepEqual([first.headers["x-key"], first.headers["x-team"]], ["a+b c==", "7"]);
  const resource = values(batches()[0].resource.attributes);
  assert.deepEqual([resource["service.name"], resource["deployment.environment.name"]], ["shop", "test"]);
  assert.match(dev.log(), /OTEL_EXPORTER_OTLP_TIMEOUT is ignored/);
});

test("a sampler can overrule the client, and Flower's own settings come first", async (t) => {
  const standard = await traced(t, "/exact", (url) => ({ OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: `${url}/exact`, OTEL_TRACES_SAMPLER: "always_on" }));
  await standard.span(await standard.call("_/http/relay", 200, "00"), "endpoint relay");

  const own = await traced(t, "/v1/traces", (url) => ({
    FLOWER_OTLP_ENDPOINT: url,
    FLOWER_TRACE_PERCENT: "0",
    OTEL_EXPORTER_OTLP_ENDPOINT: `${url}/unused`,
    OTEL_TRACES_SAMPLER: "always_on",
  }));
  const [unsampled, sampled] = [await own.call("_/http/relay", 200, "00"), await own.call("_/http/relay", 200)];
  await own.span(sampled, "endpoint relay");
  assert.ok(own.spans().every(({ traceId }) => traceId !== unsampled));
});
