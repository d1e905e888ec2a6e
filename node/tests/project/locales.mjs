// Compares the formats of other locales with those of Node.js, and runs the guide's page on locales.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { pick, random, some } from "./seeded.mjs";
import { formats } from "./dates-cases.mjs";
import { amounts, facts, lists, numbers, orders } from "./locales-cases.mjs";
import { project, start, TSC } from "./project.mjs";

const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8");
const PAGE = read("../../../docs/guide/locales.md");
const TABLE = read("../../engine/src/js/globals/locales.txt");
const TAGS = [...TABLE.matchAll(/^locale\/\S+ (.*)$/gm)].map(([, json]) => JSON.parse(json).tag);
const CURRENCIES = Intl.supportedValuesOf("currency");

const APP = `import { query } from "@flower/sdk";
import { formats } from "./dates.js";
import * as cases from "./locales.js";
export const run = query((_, { name, args }) => ({ formats, ...cases })[name](args));`;

const extended = (tag) => (random() < 0.1 ? tag + pick(["-u-ca-gregory", "-u-nu-latn", "-u-ca-gregory-nu-latn"]) : tag);

function numberCase(locale) {
  const style = pick(["decimal", "percent", "currency", "currency"]);
  const options = {
    ...{ style, currency: pick(["EUR", "usd", "CHF", "JPY", "QQX", pick(CURRENCIES)]) },
    ...some(0.2, { minimumIntegerDigits: [1, 4, 7], minimumFractionDigits: [0, 1, 4], maximumFractionDigits: [0, 1, 5] }),
    ...some(0.3, { useGrouping: [true, false, "min2", "auto", "false"] }),
  };
  const special = ["nan", "infinity", "minusInfinity", "minusZero", "big", " 12345678901234567890.125", "-.5e3", "0x1f", "", 1.005, 999_999.9996, 1e21, 1.5e-7];
  return [locale, options, random() < 0.25 ? pick(special) : (random() - 0.3) * 10 ** pick([0, 2, 4, 4, 5, 9])];
}

function dateCase(locale) {
  const digits = ["numeric", "2-digit"];
  const values = {
    ...{ weekday: ["short", "long"], year: digits, month: [...digits, "short", "long"], day: digits, hour: digits, minute: digits, second: digits },
    ...{ dateStyle: ["full", "long", "medium", "short"], timeStyle: ["medium", "short"] },
  };
  const [date, time] = [pick(["year month day", "month day", "weekday year month day", "weekday month day"]), pick(["hour", "hour minute", "hour minute second"])];
  const shape = pick(["", "dateStyle", "timeStyle", "dateStyle timeStyle", pick(["weekday", "month", "year month"]), date, time, `${date} ${time}`]);
  const options = {
    ...Object.fromEntries(shape.split(" ").filter(Boolean).map((name) => [name, pick(values[name])])),
    ...some(0.1, { hour12: [true, false], hourCycle: ["h12", "h23"] }),
    ...some(0.5, { timeZone: ["Europe/Berlin", "America/St_Johns", "+05:45"] }),
  };
  const ms = random() < 0.1 ? pick([0, 43_200_000, -1e14, 8.64e15]) : Math.floor(random() * 1.7e12);
  return [pick(["Intl", "Intl", "Intl", "toLocaleString", "toLocaleDateString", "toLocaleTimeString"]), locale, options, ms];
}

function isExcluded([method, locale, { weekday, month, day, hour12, hourCycle }]) {
  const isTimeAfterPartialDate = method === "toLocaleTimeString" && (weekday || month) && !day;
  return isTimeAfterPartialDate || (locale.startsWith("ja-JP") && (hour12 ?? hourCycle === "h12"));
}

/** V8 takes the letters of a word in a pattern, such as the German "um", for fields, and lists those in `resolvedOptions`. */
function withShownFields(result) {
  if (!Array.isArray(result)) return result;
  const [text, parts, resolved] = result;
  const fields = ["era", "day", "month", "hour", "minute", "second", "timeZoneName"];
  const isShown = ([name]) => name !== "dayPeriod" && (!fields.includes(name) || parts.some(({ type }) => type === name));
  return [text, parts, Object.fromEntries(Object.entries(resolved).filter(isShown))];
}

/** Errors differ in their text only. */
const comparable = (result) => (Array.isArray(result) || typeof result === "string" ? result : Object.keys(result));

test("locales", async (t) => {
  assert.match(TABLE, new RegExp(`CLDR ${process.versions.cldr}`), "Node.js has other data; run node/engine/locales/generate.mjs");
  const { path } = project(t, { "app.js": APP, "dates.js": read("dates-cases.mjs"), "locales.js": read("locales-cases.mjs") });
  const app = await start(path("app.js"));
  t.after(app.stop);
  const run = (name, args) => app.client.query("run", { name, args });
  const compare = async (native, args) => assert.deepEqual(await run(native.name, args), native(args));

  await t.test("numbers have the text of Node.js", async () => {
    for (const tag of TAGS) {
      const cases = Array.from({ length: 15 }, () => numberCase(extended(tag)));
      const expected = numbers({ cases });
      for (const [at, actual] of (await run("numbers", { cases })).entries()) {
        assert.deepEqual({ case: cases[at], result: comparable(actual) }, { case: cases[at], result: comparable(expected[at]) });
      }
    }
    for (const locale of ["en-US", "de-DE", pick(TAGS), pick(TAGS)]) await compare(amounts, { locale, currencies: CURRENCIES });
    await compare(lists, { locale: "de" });
  });

  await t.test("dates have the text of Node.js, but for the formats that the guide excludes", async () => {
    for (const tag of TAGS) {
      const cases = Array.from({ length: 25 }, () => dateCase(extended(tag)));
      const expected = formats({ cases });
      for (const [at, actual] of (await run("formats", { cases })).entries()) {
        if (isExcluded(cases[at]) && /the combination of .* is not supported/.test(actual.RangeError)) continue;
        assert.deepEqual({ case: cases[at], result: comparable(actual) }, { case: cases[at], result: comparable(withShownFields(expected[at])) });
      }
    }
  });

  await t.test("every locale has the default formats and the styles", async () => {
    const styles = ["full", "long", "medium", "short"].flatMap((dateStyle) => [{ dateStyle }, { dateStyle, timeStyle: "short" }]);
    const cases = TAGS.flatMap((tag) => [
      ...["toLocaleString", "toLocaleDateString", "toLocaleTimeString"].map((method) => [method, tag, {}, 1e12]),
      ...styles.map((options) => ["toLocaleString", tag, options, 1e12]),
    ]);
    assert.deepEqual(await run("formats", { cases }), formats({ cases }));
  });

  await t.test("Intl.Locale and supportedLocalesOf agree with Node.js", () => compare(facts, { tags: TAGS }));

  await t.test("a collator has the order of Node.js", async () => {
    const letters = [..."aaAbcChHdzZeéEoöøåäæsßijyıİlLñnüvw 129-'.·\u0301\u0308\u030aяά张한😀"];
    const word = () => Array.from({ length: pick([0, 1, 2, 2, 3, 3, 4]) }, () => pick(letters)).join("");
    const locales = ["de", "de-AT", "en", "fr", "fr-CA", "it", "nl", "pt", "de-u-co-phonebk", ["sv", "en"], "cs", "da", "es", "lt", "tr", "zh"];
    for (const options of [{}, { numeric: true, sensitivity: "base" }, { caseFirst: "upper", ignorePunctuation: true }]) {
      await compare(orders, { words: Array.from({ length: 200 }, word), cases: locales.map((locale) => [locale, options]) });
    }
  });
});

test("the guide's page on locales", async (t) => {
  await t.test("lists the locales", () => {
    const section = /## Locales for numbers and dates\n(.*?)\n`Intl/s.exec(PAGE)[1];
    const words = (text) => [...text.matchAll(/`(.*?)`/g)].map(([, word]) => word);
    const inRows = section.match(/^\| `.*/gm).map(words).flatMap(([language, ...regions]) => regions.map((region) => `${language}-${region}`));
    const listed = [...inRows, ...words(section.split("The other languages")[1])].flatMap((tag) => [tag, tag.split("-")[0]]);
    assert.deepEqual(new Set(listed), new Set(TAGS));
  });

  await t.test("has examples that work", async (t) => {
    const [formatting, plurals] = [...PAGE.matchAll(/```ts\n(.*?)```/gs)].map(([, code]) => code);
    const files = { "formatting.ts": formatting, "plurals.ts": plurals, "app.ts": 'export * from "./formatting";\nexport * from "./plurals";' };
    const { path, run } = project(t, files);
    run(`${TSC} app.ts`);
    assert.deepEqual(JSON.parse(run("flower check app.ts --output json")).advice, []);
    const { client, stop } = await start(path("app.ts"));
    t.after(stop);
    const due = new Date("2027-02-28T23:00Z");
    assert.equal(await client.query("reminder", { cents: 123_450, due }), "Fällig am 1. März 2027: 1.234,50\u00a0€");
    assert.deepEqual(await client.query("sorted", { names: ["Zoe", "Ärger 10", "Ärger 9"] }), ["Ärger 9", "Ärger 10", "Zoe"]);
    assert.deepEqual(await Promise.all([1, 3, 5].map((count) => client.query("plural", { count }))), ["one", "few", "many"]);
  });
});

test("a bundle whose top level fails with Intl still loads", async (t) => {
  const app = (top) => `import { query } from "@flower/sdk";
const found = ${top};
export const run = query(() => [found, new Intl.DateTimeFormat("sv", { timeZone: "Asia/Tokyo" }).format(0), new Intl.NumberFormat("de").format(1.5)]);`;
  const files = {
    "any.js": app('typeof Intl === "undefined" ? "nothing" : new Intl.Segmenter()'),
    "part.js": app('Intl.NumberFormat ? new Intl.NumberFormat("en", { notation: "compact" }) : typeof Intl.DateTimeFormat'),
    "never.js": app('new Intl.NumberFormat("ar-EG")'),
  };
  const { path, run } = project(t, files, { packages: false });
  assert.match(run("flower check any.js"), /top level fails with Intl.*\n.*Intl.Segmenter is not available/);
  assert.match(run("flower check never.js", 1), /locale 'ar-EG' is not supported/);
  const { client, deploy, stop } = await start(path("any.js"));
  t.after(stop);
  assert.deepEqual(await client.query("run"), ["nothing", "1970-01-01", "1,5"]);
  await deploy(path("part.js"));
  assert.deepEqual(await client.query("run"), ["function", "1970-01-01", "1,5"]);
});

test("a bundle can bring its own Intl", async (t) => {
  const own = '{ NumberFormat: class { format(n) { return n.toLocaleString() + "!"; } } }';
  const app = (top) => `import { query } from "@flower/sdk";\n${top}\nexport const run = query(() => new Intl.NumberFormat("xx").format(1234));`;
  const files = { "declared.js": app(`const Intl = ${own};`), "assigned.js": app(`globalThis.Intl = ${own};`), "added.js": app(`Object.assign(Intl, ${own});`) };
  const { path, run } = project(t, files, { packages: false });
  const { client, deploy, stop } = await start(path("declared.js"));
  t.after(stop);
  for (const file of Object.keys(files)) {
    assert.deepEqual(JSON.parse(run(`flower check ${file} --output json`)).advice, [], file);
    await deploy(path(file));
    assert.equal(await client.query("run"), "1,234!", file);
  }
});
