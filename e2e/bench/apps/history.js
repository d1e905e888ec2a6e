// Numbered event histories for the history benchmark.
import { mutation, t, table } from "@flower/sdk";

table(
  "events",
  { history: t.int(), sequence: t.int(), payload: t.text(256) },
  { indexes: { byHistory: ["history", "sequence"] } },
);

/** Appends `count` events and returns the new length. */
export const append = mutation({ args: { history: t.int(), count: t.int() } }, (tx, { history, count }) => {
  const length = tx.events.byHistory.range({ history }).desc().first()?.sequence ?? 0;
  for (let sequence = length + 1; sequence <= length + count; sequence++) {
    tx.events.insert({ history, sequence, payload: `${sequence}`.padStart(256, "x") });
  }
  return length + count;
});

/** Deletes the last event, so that every measured append finds the same length. */
export const undo = mutation({ args: { history: t.int() } }, (tx, { history }) => {
  const last = tx.events.byHistory.range({ history }).desc().first();
  if (last) tx.events.delete(last.id);
});
