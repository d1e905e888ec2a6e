// A partition's client keeps the application's types.
import { connect } from "@flower/client";
import { query, t } from "@flower/sdk";

const double = query({ args: { n: t.int() } }, (_, { n }) => n * 2);
const db = connect<{ double: typeof double }>("http://db", {
  partition: "acme",
  groupUrl: (group) => `http://db-g${group.toFixed()}`,
});

export const result: number = await db.partition("globex").query("double", { n: 1 });
// @ts-expect-error: n is a number.
db.partition("globex").query("double", { n: "1" });
// @ts-expect-error: a call cannot choose its partition.
db.query("double", { n: 1 }, { partition: "globex" });
