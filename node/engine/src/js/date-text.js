// Returns the parser for date text. It reads the standard form and the common ones as Node.js does in
// UTC. Other text is invalid, because the standard leaves it open and each engine guesses differently.
(/** @returns {(text: string) => number} */ () => {
  const { parse, UTC } = Date;
  const LONGEST = 200;
  const MINUTE = 60_000;
  const LAST_INSTANT = 8.64e15;

  /** The most frequent forms. QuickJS parses them correctly and much faster, if every field is in range. */
  const USUAL = (() => {
    const year = "[1-9]\\d{3}";
    const month = "(?:0[1-9]|1[0-2])";
    const day = "(?:0[1-9]|[12]\\d|3[01])";
    const name = "(?:Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec)";
    const hour = "(?:[01]\\d|2[0-3])";
    const time = `${hour}:[0-5]\\d:[0-5]\\d(?:\\.\\d{1,9})?`;
    const iso = `${year}-${month}-${day}(?:T(?:${time}|${hour}:[0-5]\\d)(?:Z|[+-]${hour}:[0-5]\\d)?)?`;
    const shortDay = `(?:${day}|[1-9])`;
    const dates = [
      `${year}(?:-${month}-|/${month}/)${day}`,
      `(?:${month}|[1-9])/${shortDay}/${year}`,
      `(?:(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun),? )?(?:${shortDay} ${name}|${name} ${shortDay},?) ${year}`,
    ];
    const offset = `[+-]${hour}(?::?[0-5]\\d)?`;
    const zone = `Z| GMT(?:${offset}(?: \\([A-Za-z ]{1,50}\\))?)?| UTC| ${offset}|(${offset})`;
    const clock = `${time}(?:${zone})?|${hour}:[0-5]\\d|(?:${month}|[1-9])(?::[0-5]\\d){1,2} [AP]M`;
    return new RegExp(`^(?:${iso}|(?:${dates.join("|")})(?:,? (?:${clock}))?)$`);
  })();
  const ISO = /^(\d{4}|[+-]\d{6})(?:-(\d\d)(?:-(\d\d))?)?(?:t(\d\d):(\d\d)(?::(\d\d)(?:\.(\d{1,9}))?)?(z|[+-]\d\d:?\d\d)?)?$/;

  // The parts of the other forms, in lower case with single spaces.
  const COMMENT = / \([^()]*\)$/;
  const WEEKDAY = /^(?:(?:mon|tues?|wed|thu|thurs?|fri|sat|sun)\.?|(?:mon|tues|wednes|thurs|fri|satur|sun)day)(?:, ?| )/;
  const TIME = /(?:^|, ?| )(\d\d?):(\d\d?)(?::(\d\d?)(?:\.(\d{1,9}))?)?(?: ([ap])m\b)?(?![\d:.a-y])/;
  const ZONE = /^ ?(?:(z|utc?|gmt)? ?([+-](?:\d\d?:\d\d|\d{1,4}))(?: ([a-z]{3}))?|([a-z]{1,3}))$/;
  const ZONE_AFTER_DATE = / (?:z|utc?|gmt|[ecmp][sd]t|[+-]\d\d:?\d\d$).*|(?<=\d)z$/;
  const YEAR_AFTER_ZONE = / \d{4}(?= |$)/;
  const DAYS = [
    /^(?<year>\d{4})([-/., ]|[.,] )(?<month>\d\d?|[a-z]+)(?:\2(?<day>\d\d?))?$/,
    /^(?<month>\d\d?|[a-z]+)([-/. ])(?<day>\d\d?)\2(?<year>\d\d?|\d{4,6})$/,
    /^(?<month>[a-z]+)[.,]? ?(?<day>\d\d?)(?:, ?| )(?<year>\d\d?|\d{4,6})$/,
    /^(?<day>\d\d?)(?:[-/]|\.? ?)(?<month>[a-z]+)(?:[-/]|[.,]? ?)(?<year>\d\d?|\d{4,6})$/,
    /^(?<month>[a-z]+)(?:[.,]? |-)(?<year>\d{4})$/,
  ];

  const MONTHS = "january february march april may june july august september october november december".split(" ");
  /** The hours that each zone is ahead of UTC. */
  const ZONES = new Map(Object.entries({ z: 0, ut: 0, utc: 0, gmt: 0, est: -5, edt: -4, cst: -6, cdt: -5, mst: -7, mdt: -6, pst: -8, pdt: -7 }));

  /**
   * The start of a day. As in Node.js, 31 February is a day in March.
   * @type {(year: number, month: number, day: number) => number}
   */
  function midnight(year, month, day) {
    if (!(month >= 1 && month <= 12 && day >= 1 && day <= 31)) return NaN;
    // The calendar repeats after 400 years. `UTC` itself refuses the first and last days of the range
    // in some zones, and adds 1900 to small years.
    const cycles = Math.floor(year / 400) - 5;
    return UTC(year - cycles * 400, month - 1, day) + cycles * 146_097 * 1440 * MINUTE;
  }

  /** @type {(hour?: string | number, minute?: string, second?: string, fraction?: string) => number} */
  function sinceMidnight(hour = "0", minute = "0", second = "0", fraction = "") {
    const inHour = +minute * MINUTE + +second * 1000 + +`${fraction}000`.slice(0, 3);
    const isValid = +hour < 24 ? +minute < 60 && +second < 60 : +hour === 24 && inHour + +fraction === 0;
    return isValid ? +hour * 60 * MINUTE + inHour : NaN;
  }

  /** @param {string} text Such as `+1`, `-0500` or `+05:30`. */
  function offset(text) {
    const digits = text.slice(1).replace(":", "");
    const hours = +(digits.length > 2 ? digits.slice(0, -2) : digits);
    const minutes = digits.length > 2 ? +digits.slice(-2) : 0;
    return hours < 24 && minutes < 60 ? (text[0] === "-" ? -1 : 1) * (hours * 60 + minutes) * MINUTE : NaN;
  }

  /** @param {string} name */
  const offsetOfName = (name) => (ZONES.get(name) ?? NaN) * 60 * MINUTE;

  /** @type {(text: string, followsTime: boolean) => number} */
  function offsetOfZone(text, followsTime) {
    if (text === "") return 0;
    const [, base, digits, repeated, name = ""] = ZONE.exec(text) ?? [];
    if (digits === undefined) return offsetOfName(name);
    if (base === undefined && !followsTime) return NaN;
    // Go prints both: `-0500 EST`.
    return repeated === undefined || offsetOfName(repeated) === offset(digits) ? offset(digits) : NaN;
  }

  /** @param {string} text */
  function monthNumber(text) {
    const isName = (/** @type {string} */ month) => month === text || month.slice(0, 3) === text;
    return +text || (text === "sept" ? 9 : MONTHS.findIndex(isName) + 1);
  }

  /** @param {string} text */
  function startOfDay(text) {
    for (const form of DAYS) {
      const { year, month = "", day = "1" } = form.exec(text)?.groups ?? {};
      if (year === undefined) continue;
      if (year.length <= 2) return midnight(+year + (+year < 50 ? 2000 : 1900), monthNumber(month), +day);
      // Node.js takes `0001-01-01 00:00` for 2001.
      return +year < 100 ? NaN : midnight(+year, monthNumber(month), +day);
    }
    return NaN;
  }

  /** @param {string} text */
  function standard(text) {
    const [, year, month = "1", day = "1", hour, minute, second, fraction, zone = "z"] = ISO.exec(text) ?? [];
    if (year === undefined) return undefined;
    if (year === "-000000") return NaN;
    return midnight(+year, +month, +day) + sinceMidnight(hour, minute, second, fraction) - (zone === "z" ? 0 : offset(zone));
  }

  /** @param {string} given */
  function common(given) {
    const text = given.replace(/[\t-\r \u00a0\u202f]+/g, " ").replace(/^ | $/g, "").replace(COMMENT, "").replace(WEEKDAY, "");
    const time = TIME.exec(text);
    if (time === null) {
      const [zone = ""] = ZONE_AFTER_DATE.exec(text) ?? [];
      return startOfDay(text.replace(zone, "")) - offsetOfZone(zone, false);
    }
    const [matched, hour = "", minute, second, fraction, half] = time;
    if (half !== undefined && +hour > 12) return NaN;
    const clock = sinceMidnight(half === undefined ? hour : (+hour % 12) + (half === "p" ? 12 : 0), minute, second, fraction);
    const after = text.slice(time.index + matched.length);
    if (time.index === 0) {
      const [zone = ""] = ZONE_AFTER_DATE.exec(after) ?? [];
      return startOfDay(after.replace(zone, "").replace(/^ /, "")) + clock - offsetOfZone(zone, false);
    }
    // C and Java print the year after the time.
    const [year = ""] = YEAR_AFTER_ZONE.exec(after) ?? [];
    return startOfDay(text.slice(0, time.index) + year) + clock - offsetOfZone(after.replace(year, ""), true);
  }

  return (text) => {
    const usual = USUAL.exec(text);
    // Outside the ISO form, QuickJS needs a space to see the sign of an offset.
    if (usual !== null) return parse(usual[1] === undefined ? text : `${text.slice(0, -usual[1].length)} ${usual[1]}`);
    if (text.length > LONGEST) return NaN;
    // Not `toLowerCase` alone, which turns some other letters into English ones.
    const lower = text.replace(/[A-Z]+/g, (word) => word.toLowerCase());
    const instant = standard(lower) ?? common(lower);
    return Math.abs(instant) <= LAST_INSTANT ? instant : NaN;
  };
});
