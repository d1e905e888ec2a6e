import { enableIntl, mutation } from "@flower/sdk";
import { DateTime } from "luxon";

enableIntl();

export const run = mutation({ args: {} }, () => {
  const time = DateTime.fromISO("2024-03-09T02:30", { zone: "America/New_York" });
  const next = time.plus({ days: 1 });
  return [next.toISO(), next.startOf("week", { useLocaleWeeks: true }).toMillis(), next.setZone("Asia/Kolkata").toFormat("ccc d LLL HH:mm ZZZZ"), next.toLocaleString(DateTime.DATE_HUGE)];
});
