import { mutation } from "@flower/sdk";
import Decimal from "decimal.js";

export const run = mutation({ args: {} }, () => {
  return [new Decimal("0.1").plus("0.2"), Decimal.sqrt(2), Decimal.ln(10).toFixed(15)];
});
