import { TZDate } from "@date-fns/tz";
import { UTCDate } from "@date-fns/utc";
import { mutation } from "@flower/sdk";
import { addDays, startOfDay } from "date-fns";
import { formatInTimeZone, fromZonedTime } from "date-fns-tz";

export const run = mutation({ args: {} }, () => [
  addDays(startOfDay(new TZDate(1_710_054_000_000, "America/New_York")), 1).toISOString(),
  new UTCDate(0).getDate(),
  formatInTimeZone(1_710_054_000_000, "America/Chicago", "yyyy-MM-dd HH:mm zzz"),
  fromZonedTime("2024-04-07 02:30", "Australia/Lord_Howe").getTime(),
]);
