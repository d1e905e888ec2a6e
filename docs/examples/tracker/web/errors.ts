import { FlowerError } from "@flower/client";

const OFFLINE = "The tracker cannot be reached";
const SIGNED_OUT = "You were signed out";
const MESSAGES: Record<string, string> = {
  unreachable: OFFLINE,
  "not-sent": OFFLINE,
  unauthenticated: SIGNED_OUT,
  "user-changed": SIGNED_OUT,
  closed: "Your access had ended",
  forbidden: "You are not allowed to do that",
  "too-large": "That is too large",
  "storage-quota-exceeded": "The team's storage is full",
};

/** A message for users. Flower's own are for developers, so it goes by their codes. */
export function explain(error: Error) {
  // `fetch` fails with a TypeError.
  if (error instanceof TypeError) return OFFLINE;
  if (!(error instanceof FlowerError)) return error.message;
  if (error.problem && error.code.startsWith("fault:")) return error.problem.detail;
  return MESSAGES[error.code] ?? `Something went wrong (${error.code})`;
}

/** Whether a query that every member may watch has failed because the session or the membership has ended. */
export const endsAccess = (error?: FlowerError) => ["unauthenticated", "forbidden", "user-changed"].includes(error?.code ?? "");
