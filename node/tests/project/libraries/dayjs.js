import { mutation } from "@flower/sdk";
import dayjs from "dayjs";
import utc from "dayjs/plugin/utc.js";

dayjs.extend(utc);

export const run = mutation({ args: {} }, () => {
  const day = dayjs.utc("2024-01-31T23:00:00Z");
  return [day.add(1, "month").format(), day.utcOffset(120).format("ddd D MMM HH:mm"), day.diff("2020-01-01", "week")];
});
