import { mutation } from "@flower/sdk";
import { DateTime, Info } from "luxon";

export const run = mutation({ args: {} }, () => {
  const time = DateTime.fromISO("2024-03-09T02:30", { zone: "America/New_York" });
  const next = time.plus({ days: 1 });
  const others = ["de", "en-GB", "fr-CA"].map((locale) => next.setLocale(locale)).flatMap((one) => [one.toFormat("cccc d MMMM"), one.toLocaleString(DateTime.DATETIME_MED), one.localWeekNumber]);
  return [...others, Info.months("long", { locale: "ru" }), next.setZone("+08:00").hour, next.toISO(), next.startOf("week", { useLocaleWeeks: true }).toMillis(), next.setZone("Asia/Kolkata").toFormat("ccc d LLL HH:mm ZZZZ"), next.toLocaleString(DateTime.DATE_HUGE)];
});
