import { mutation } from "@flower/sdk";
import { Temporal } from "temporal-polyfill";

export const run = mutation({ args: {} }, () => {
  const time = Temporal.ZonedDateTime.from("2024-03-30T02:30[Europe/Kyiv]").add({ days: 1, hours: 1 });
  return [time, time.hoursInDay, time.getTimeZoneTransition("next"), time.equals(time.withTimeZone("Europe/Kiev")), time.toPlainDate().toLocaleString()];
});
