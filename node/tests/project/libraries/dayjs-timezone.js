import { mutation } from "@flower/sdk";
import dayjs from "dayjs";
import timezone from "dayjs/plugin/timezone.js";
import utc from "dayjs/plugin/utc.js";

dayjs.extend(utc);
dayjs.extend(timezone);

export const run = mutation({ args: {} }, () => [
  dayjs.tz("2024-10-27 02:30", "Europe/Paris").valueOf(),
  dayjs(1_710_054_000_000).tz("America/New_York").startOf("day").format(),
  dayjs.tz.guess(),
]);
