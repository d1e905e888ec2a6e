import { derived, mutation, query, t, table } from "@flower/sdk";
import dayjs from "dayjs";
import customParseFormat from "dayjs/plugin/customParseFormat.js";
import timezone from "dayjs/plugin/timezone.js";
import utc from "dayjs/plugin/utc.js";
import { DateTime } from "luxon";
import * as cases from "./dates-cases.mjs";

dayjs.extend(utc);
dayjs.extend(timezone);
dayjs.extend(customParseFormat);

export const formats = query((_, args) => cases.formats(args));
export const zones = query((_, { all }) => all.map(cases.zone));

const day = derived("day", { at: t.time() }, t.text(), (_, { at }) => DateTime.fromMillis(at, { zone: "Asia/Tokyo" }).toISODate());
const now = derived("today", { n: t.int() }, t.text(), () => new Intl.DateTimeFormat().format());
export const derivedDay = query((db, { at }) => db.get(day, { at }));
const valid = derived("valid", { text: t.text() }, t.bool(), (_, { text }) => dayjs(text, "DD.MM.YYYY").isValid());
export const derivedValid = query((db, key) => db.get(valid, key));
export const derivedNow = query((db) => db.get(now, { n: 0 }));

const slots = table("slots", { local: t.text(), zone: t.text() });
const ofSlot = (name, type, compute) =>
  derived(name, { slot: t.id(slots) }, type, (db, { slot }) => compute(db.slots.get(slot)), { materialize: { each: slots } });
const parsed = ofSlot("parsed", t.number(), ({ local, zone }) => dayjs.tz(local, zone).valueOf());
const instant = ofSlot("instant", t.number(), ({ local, zone }) => dayjs.utc(local).tz(zone, true).valueOf());
const shown = derived("shown", { at: t.time(), zone: t.text() }, t.text(), (_, { at, zone }) => dayjs(at).tz(zone).format("YYYY-MM-DD HH:mm"));

export const addSlot = mutation((tx, { isUsed, ...slot }) => {
  if (isUsed) dayjs.tz(slot.local, slot.zone);
  return tx.slots.insert(slot);
});
export const slotParsed = query((db, { slot }) => db.get(parsed, { slot }));
export const slotConverted = query((db, { slot }) => {
  const at = db.get(instant, { slot });
  return [at, db.get(shown, { at, zone: db.slots.get(slot).zone })];
});
