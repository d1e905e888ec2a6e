// Writes ../src/js/globals/locales.txt: the formats of numbers and dates in the locales below, as the
// running Node.js gives them. Each line is a name and JSON; globals/tools.d.ts describes the values.
// Run it after adding a locale, or when Node.js has a new version of the Unicode CLDR.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { dateFormats, KEYS } from "./dates.mjs";
import { currencyDigits, numberFormats } from "./numbers.mjs";

/** Languages and their regions. Only Latin digits and the Gregorian calendar are supported. */
const LANGUAGES = {
  ...{ bg: "BG", ca: "ES", cs: "CZ", da: "DK", de: "AT BE CH DE LI LU", el: "CY GR" },
  en: "AU CA GB HK IE IN KE MT NG NZ PH SG US ZA",
  es: "419 AR CL CO ES MX PE US UY",
  ...{ et: "EE", fi: "FI", fil: "PH", fr: "BE CA CH FR LU", ga: "IE", he: "IL", hi: "IN", hr: "HR", hu: "HU", id: "ID" },
  ...{ is: "IS", it: "CH IT", ja: "JP", ko: "KR", lt: "LT", lv: "LV", ms: "MY", mt: "MT", nb: "NO", nl: "BE NL", no: "" },
  ...{ pl: "PL", pt: "BR PT", ro: "RO", ru: "RU", sk: "SK", sl: "SI", sr: "RS", sv: "FI SE", tr: "TR", uk: "UA", vi: "VN" },
  zh: "CN HK TW",
};

/** @type {string[]} */
const lines = [];
/** @type {Map<string, string>} */
const names = new Map();

/** @type {(name: string, value: unknown) => void} */
function add(name, value) {
  lines.push(`${name} ${JSON.stringify(value)}\n`);
}

/**
 * Adds a value unless an earlier locale has the same. Returns the name of its line.
 * @type {(name: string, value: unknown) => string}
 */
function share(name, value) {
  const json = JSON.stringify(value);
  if (!names.has(json)) {
    names.set(json, name);
    add(name, value);
  }
  return String(names.get(json));
}

add("source", `Unicode CLDR ${process.versions.cldr} (Unicode License v3), through node/engine/locales/generate.mjs`);
add("keys", KEYS);
add("digits", currencyDigits());
for (const [language, regions] of Object.entries(LANGUAGES)) {
  for (const tag of [language, ...regions.split(" ").filter(Boolean).map((region) => `${language}-${region}`)]) {
    const { locale, calendar, numberingSystem } = new Intl.DateTimeFormat(tag).resolvedOptions();
    assert.deepEqual([calendar, numberingSystem], ["gregory", "latn"], tag);
    const numbers = share(`numbers/${tag}`, numberFormats(tag));
    // dates.js has more formats for these than a table could hold.
    const dates = tag === "en" || tag === "en-US" ? undefined : share(`dates/${tag}`, dateFormats(tag));
    add(`locale/${tag.toLowerCase()}`, { tag, resolved: locale, numbers, dates, week: new Intl.Locale(tag).getWeekInfo() });
  }
}
writeFileSync(new URL("../src/js/globals/locales.txt", import.meta.url), lines.join(""));
