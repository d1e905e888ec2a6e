// Compares Intl.DateTimeFormat and the toLocale… methods with those of Node.js.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { pick, random, some } from "./seeded.mjs";
import * as native from "./dates-cases.mjs";
import "./locales.mjs";
import { project, start } from "./project.mjs";

const read = (file) => readFileSync(new URL(file, import.meta.url));
const YEAR = 31_556_952_000;

function randomCase() {
  const [names, numbers] = [["narrow", "short", "long"], ["numeric", "2-digit"]];
  const styles = ["full", "long", "medium", "short"];
  const fields = { weekday: names, year: numbers, month: [...numbers, ...names], day: numbers, hour: numbers, minute: numbers, second: numbers };
  const options = {
    ...(random() < 0.2 ? some(0.6, { dateStyle: styles, timeStyle: styles }) : some(pick([0, 0.25, 0.6, 0.9]), fields)),
    ...some(0.15, { era: names, fractionalSecondDigits: [1, 2, 3], hour12: [true, false], timeZoneName: ["short", "shortOffset", "longOffset", "long"] }),
    ...some(0.4, { hourCycle: ["h11", "h12", "h23", "h24"], timeZone: ["asia/kolkata", "America/Chicago", "Etc/GMT+5", "GMT", "Europe/London", "-0330", "+00"] }),
  };
  const ms = pick([0, 43_200_000, 8.64e15, -8.64e15, -1e14, Math.floor(random() * 54 * YEAR), Math.floor(random() * 54 * YEAR)]);
  const method = pick(["Intl", "Intl", "toLocaleString", "toLocaleDateString", "toLocaleTimeString"]);
  return [method, pick([null, "en", "en-us", ["en-US", "de"], "en-u-hc-h23"]), options, ms];
}

/**
 * The same case with its default fields spelled out, where V8 gets those wrong: it ignores the cycles h11 and h24
 * for a default hour, and then caches that pattern for later calls.
 */
function withExplicitHour([method, locale, options, ms]) {
  const [date, time] = [["year", "month", "day"], ["hour", "minute", "second"]];
  const defaults = { toLocaleString: [...date, ...time], toLocaleTimeString: time }[method] ?? [];
  const replacing = [...defaults, "fractionalSecondDigits", "dateStyle", "timeStyle", ...(method === "toLocaleString" ? ["weekday"] : [])];
  const isAffected = ["h11", "h24"].includes(options.hourCycle) && !replacing.some((name) => name in options);
  const added = isAffected ? defaults.map((name) => [name, "numeric"]) : [];
  return [method, locale, { ...options, ...Object.fromEntries(added) }, ms];
}

/** Seeded instants, and both sides of a change of offset between two of them. */
function instantsIn(timeZone) {
  const format = new Intl.DateTimeFormat("en", { timeZone, timeZoneName: "longOffset" });
  const offset = (second) => format.formatToParts(second * 1000).at(-1).value;
  return Array.from({ length: 3 }, () => Math.floor((random() * 53 * YEAR) / 1000)).flatMap((first) => {
    let [low, high] = [first, first + Math.floor(YEAR / 2000)];
    if (offset(low) === offset(high)) return [first * 1000];
    while (high - low > 1) {
      const middle = Math.floor((low + high) / 2);
      [low, high] = offset(middle) === offset(first) ? [middle, high] : [low, middle];
    }
    return [first * 1000, high * 1000 - 1, high * 1000];
  });
}

test("dates", async (t) => {
  const { path } = project(t, { "app.js": read("dates-app.js"), "dates-cases.mjs": read("dates-cases.mjs") });
  const app = await start(path("app.js"));
  t.after(app.stop);

  await t.test("a format gives the text of Node.js, or names what is missing", async () => {
    let supported = 0;
    for (let round = 0; round < 10; round++) {
      const cases = Array.from({ length: 200 }, randomCase);
      const expected = native.formats({ cases: cases.map(withExplicitHour) });
      for (const [at, actual] of (await app.client.query("formats", { cases })).entries()) {
        if (/(the combination of .*|'long'|'full') is not supported/.test(actual.RangeError)) continue;
        supported++;
        if (expected[at].TypeError) assert.ok(actual.TypeError, JSON.stringify(cases[at]));
        else assert.deepEqual(actual, expected[at], `${JSON.stringify(cases[at])}: ${JSON.stringify([actual, expected[at]])}`);
      }
    }
    assert.ok(supported > 800, `${supported} are supported`);
    const cases = [["Intl", "fa", {}, 0], ["toLocaleString", "en", { timeZone: "Mars/Base" }, 0], ["Intl", "en", { calendar: "hebrew" }, 0]];
    const errors = (await app.client.query("formats", { cases })).map(({ RangeError: message }) => /\w+ '.*?'/.exec(message)[0]);
    assert.deepEqual(errors, ["locale 'fa'", "timeZone 'Mars/Base'", "calendar 'hebrew'"]);
  });

  await t.test("every zone has the offsets of Node.js", async () => {
    const zones = [...Intl.supportedValuesOf("timeZone"), "US/Eastern", "Asia/Kolkata", "Etc/GMT-14"];
    const otherRules = new Set();
    while (zones.length > 0) {
      const all = zones.splice(0, 40).map((timeZone) => ({ timeZone, instants: [...instantsIn(timeZone), Date.UTC(2026, 6), Date.UTC(2027, 0), Date.UTC(2027, 6)] }));
      for (const [at, actual] of (await app.client.query("zones", { all })).entries()) {
        for (const [n, expected] of native.zone(all[at]).entries()) {
          if (actual[n][0] === expected[0]) assert.deepEqual(actual[n], expected);
          else otherRules.add(all[at].timeZone);
        }
      }
    }
    // A release of the rules corrects the past of a few zones.
    assert.ok(otherRules.size <= 8, [...otherRules].join());
  });

  await t.test("a derived value has zones but no clock", async () => {
    assert.equal(await app.client.query("derivedDay", { at: Date.parse("2024-01-01T15:00Z") }), "2024-01-02");
    await assert.rejects(app.client.query("derivedNow"), /cannot use the clock/);
  });

  await t.test("a derived value fails although a library catches the error for the clock", async () => {
    await assert.rejects(app.client.query("derivedValid", { text: "01.03.2027" }), /cannot use the clock/);
  });

  await t.test("Day.js gives a derived value the same outcome whatever the mutation has done", async () => {
    for (const [zone, isUsed, at] of [["Europe/Paris", false, "2027-03-01T08:00Z"], ["Asia/Tokyo", true, "2027-03-01T00:00Z"]]) {
      const slot = await app.client.mutate("addSlot", { local: "2027-03-01 09:00", zone, isUsed });
      await assert.rejects(app.client.query("slotParsed", { slot }), /cannot use the clock/);
      assert.deepEqual(await app.client.query("slotConverted", { slot }), [Date.parse(at), "2027-03-01 09:00"]);
    }
  });
});

test("enableIntl changes nothing", async (t) => {
  const app = 'import { enableIntl, query } from "@flower/sdk";\nenableIntl();\nexport const run = query(() => new Intl.DateTimeFormat("en", { timeZone: "Asia/Tokyo" }).format(-1));';
  const { client, stop } = await start(project(t, { "app.js": app }, { packages: false }).path("app.js"));
  t.after(stop);
  assert.equal(await client.query("run"), "1/1/1970");
});
