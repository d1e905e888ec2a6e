// Runs both on a node and in Node.js.
const attempt = (run) => {
  try {
    return run();
  } catch (error) {
    return { [error.name]: error.message };
  }
};

export function formats({ cases }) {
  return cases.map(([method, locale, options, ms]) =>
    attempt(() => {
      if (method !== "Intl") return new Date(ms)[method](locale ?? undefined, options);
      const format = new Intl.DateTimeFormat(locale ?? undefined, options);
      return [format.format(ms), format.formatToParts(ms), format.resolvedOptions()];
    }),
  );
}

/** For each instant, the offset, the local time and the zone's short name. */
export function zone({ timeZone, instants }) {
  const offset = new Intl.DateTimeFormat("en", { timeZone, timeZoneName: "longOffset" });
  const time = new Intl.DateTimeFormat("en", { timeZone, dateStyle: "medium", timeStyle: "long", hourCycle: "h23" });
  return instants.map((ms) => [offset.formatToParts(ms).at(-1).value, time.format(ms), time.resolvedOptions().timeZone]);
}
