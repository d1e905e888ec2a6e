import { mutation } from "@flower/sdk";
import { addBusinessDays, format, formatDistance, parseISO } from "date-fns";

export const run = mutation({ args: {} }, () => {
  const day = parseISO("2024-02-28T10:30:00Z");
  return [format(addBusinessDays(day, 3), "PPPPpp"), formatDistance(day, new Date(2020, 0, 1))];
});
