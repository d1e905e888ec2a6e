// Appended to another application: a timer that sends a message, and a schedule with a time zone.
import * as sdk from "@flower/sdk";

export const outbox = sdk.queue("outbox");
const reminder = sdk.timer("reminder", {}, (tx) => outbox.send(tx, {}));
sdk.cron("heartbeat", { schedule: "*/5 * * * * *", timeZone: "Europe/Paris" }, () => {});

export const remind = sdk.mutation((tx) => reminder.set(tx, {}, { afterMs: 500 }));
