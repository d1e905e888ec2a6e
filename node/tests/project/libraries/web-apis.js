import { mutation } from "@flower/sdk";

function attempt(run) {
  try {
    return run();
  } catch (error) {
    return error.name;
  }
}

function urls() {
  const parts = "href origin protocol username password host hostname port pathname search hash".split(" ");
  const inputs = [
    ["HTTPS://a:b@Bücher.example:443/x/../y z?q=é#f"], ["../a?b", "http://[2001:db8::1]:81/c/d/e"], ["mailto:a@example.com"],
    ["blob:https://example.com/1"], ["blob:blob:https://example.com/1"], ["/a"], ["http://"], ["http://a.example", "nope"],
  ];
  const url = new URL("https://example.com/?a=1");
  const params = url.searchParams;
  params.append("b c", "~&é\ud800");
  Object.assign(url, { protocol: "http", username: "u", password: "@", host: "b.example:81", port: "x", pathname: "é", hash: "h" });
  const changed = url.href;
  url.search = "z=1&y=%ff+%&z=2&&x&=&y=3";
  const reloaded = [...params];
  params.set("z", 3);
  params.delete("y", "3");
  params.sort();
  return [
    inputs.map((input) => [URL.canParse(...input), attempt(() => parts.map((part) => new URL(...input)[part]))]),
    [changed, reloaded, url, params.size, params.get("none"), params.getAll("z"), params.has("z", "1"), [...params.keys()]],
    [{ a: 1 }, new Map([["a", "b"]]), params, "?a", [["a"]]].map((init) => attempt(() => `${new URLSearchParams(init)}`)),
  ];
}

function text() {
  const bytes = new TextEncoder().encode("\ufeffaé€🌸\ufeff\ud800");
  const stream = new TextDecoder("utf8", { fatal: true });
  return [
    [...bytes].map((byte) => stream.decode(Uint8Array.of(byte), { stream: true })),
    [bytes, bytes.buffer, bytes.subarray(5, 11), undefined, "a"].map((input) => attempt(() => new TextDecoder().decode(input))),
    [0, 1, 2, 4, 5, 9].map((size) => new TextEncoder().encodeInto("a🌸é", new Uint8Array(size))),
    ["latin1", "utf-16le", "nope"].map((label) => attempt(() => new TextDecoder(label).decode(Uint8Array.of(233, 32)))),
    attempt(() => new TextDecoder("utf-8", { fatal: true }).decode(Uint8Array.of(255))),
    ["é", "€", "", " YQ== ", "YQ"].map((input) => [attempt(() => btoa(input)), attempt(() => atob(input))]),
  ];
}

function clones() {
  const bytes = Uint16Array.of(1, 2, 3);
  const value = { at: new Date(5), re: /a/gi, bytes, tail: bytes.subarray(1), error: new RangeError("x", { cause: [1] }) };
  value.map = new Map([[value, new Set([value.at])]]);
  const copy = structuredClone(value, { transfer: [bytes.buffer] });
  copy.bytes[2] = 9;
  return [
    [copy.at, `${copy.re}`, [...copy.tail], bytes.length, `${copy.error}`, copy.error.cause],
    [copy === value, copy.map.get(copy).has(copy.at), Object.keys(structuredClone(JSON.parse('{"__proto__":1}')))],
    [() => {}, Symbol(), new WeakMap(), null, [[1]]].map((input) => attempt(() => structuredClone(input))),
  ];
}

function binary() {
  class Bytes extends Uint8Array {}
  const floats = Float64Array.from([10, 9, -1]).sort();
  return [
    [floats.join(), floats.indexOf(9), Array.prototype.slice.call(floats, 1), new DataView(floats.buffer).getUint8(7)],
    [floats.constructor === Float64Array, Float64Array.name, Float64Array.BYTES_PER_ELEMENT, new Bytes(2).slice() instanceof Bytes],
    [floats, new Uint8Array(65_537), new Int32Array(2), []].map((array) => attempt(() => crypto.getRandomValues(array) === array)),
  ];
}

function proxies() {
  const handler = { factor: 2, get(target, key) { return target[key] * this.factor; }, ownKeys: () => ["a"] };
  const { proxy, revoke } = Proxy.revocable({ a: 1, b: 2 }, handler);
  const copy = { ...proxy };
  revoke();
  return [copy, attempt(() => proxy.a), new Proxy([2, 1], {}).sort(), new Proxy(Math.max, {})(1, 2), attempt(() => new Proxy({}))];
}

export const run = mutation({ args: {} }, () => [urls(), text(), clones(), binary(), proxies()]);
