// Optimistic updates and actions, in the client and in the hooks.
import { connect } from "@flower/client";
import { typedHooks, useMutation } from "@flower/client/react";
import { action, mutation, query, t } from "@flower/sdk";

const app = {
  texts: query({ args: { list: t.text() } }, (_, { list }) => [list]),
  add: mutation({ args: { text: t.text() } }, (_, { text }) => text.length),
  send: action({ args: { to: t.text() } }, async (_, { to }) => to.length),
};
const db = connect<typeof app>("http://node");

db.mutate("add", { text: "a" }, { optimistic: { texts: (rows, { list }) => [...rows, list] } });
// @ts-expect-error: the rows are strings.
db.mutate("add", { text: "a" }, { optimistic: { texts: (rows) => [...rows, 1] } });
// @ts-expect-error: an update returns the new result.
db.mutate("add", { text: "a" }, { optimistic: { texts: (rows) => void rows.push("a") } });
// @ts-expect-error: add is not a query.
db.mutate("add", { text: "a" }, { optimistic: { add: () => 1 } });
connect("http://node").mutate("add", {}, { optimistic: { texts: (rows: string[]) => rows.slice(1) } });

export function useTodos() {
  const hooks = typedHooks<typeof app>();
  const add = hooks.useMutation("add", { optimistic: ({ text }) => ({ texts: (rows) => [...rows, text] }) });
  add.mutate({ text: "a" }, { optimistic: { texts: (rows) => rows.slice(1) } });
  // @ts-expect-error: the rows are strings.
  hooks.useMutation("add", { optimistic: ({ text }) => ({ texts: () => [text.length] }) });
  useMutation("add", { optimistic: ({ text }: { text: string }) => ({ texts: (rows) => [...rows, text] }) });

  const send = hooks.useAction("send");
  // @ts-expect-error: to is required.
  send.run();
  // @ts-expect-error: add is not an action.
  hooks.useAction("add");
  return send.run({ to: "a" }).then((length) => length.toFixed());
}
