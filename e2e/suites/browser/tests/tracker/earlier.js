// A release of the tracker from before `body` became `description`.
import { mutation, t, table } from "@flower/sdk";

table("issues", { title: t.text(200), body: t.text(20_000), closed: t.bool() });

export const add = mutation((tx, issue) => tx.issues.insert({ ...issue, closed: false }));
