// Charts in SVG. Their labels are HTML, so that a chart can stretch without distorting text.
import { h, svg } from "./dom.js";
import { duration, time } from "./format.js";

const COLOURS = 7;
const MIN_SPAN_MS = 30_000;
/** Samples further apart than this are not joined, because the tab was hidden or the node was down. */
const GAP_MS = 15_000;

/** @typedef {{ at: number, value: number }} Point */

/**
 * A line chart of recent values.
 * @param {object} chart
 * @param {string} chart.label
 * @param {{ name: string, points: Point[] }[]} chart.series
 * @param {number} chart.now The time of the latest sample.
 * @param {boolean} chart.isStale Whether that time has long passed.
 * @param {number} [chart.limit] Drawn as a dashed line.
 * @param {(value: number) => string} chart.format
 */
export function lineChart({ label, series, now, isStale, limit, format }) {
  const points = series.flatMap((one) => one.points);
  const peak = Math.max(...points.map((point) => point.value), 1);
  const top = limit ? Math.max(limit, peak) : roundUp(peak);
  const span = Math.max(MIN_SPAN_MS, ...points.map((point) => now - point.at));
  /** @param {number} at */
  const x = (at) => (100 - ((now - at) / span) * 100).toFixed(2);
  /** @param {number} value */
  const y = (value) => (100 - (value / top) * 100).toFixed(2);
  /**
   * @param {number} value
   * @param {string} kind
   */
  const rule = (value, kind) => svg("path", { class: kind, d: `M0 ${y(value)}H100` });
  const lines = series.map((one, index) =>
    svg(
      "g",
      { class: `series-${index % COLOURS}` },
      runs(one.points).map((run) => {
        const path = run.map((point) => `${x(point.at)} ${y(point.value)}`).join("L");
        return [
          svg("path", { class: "area", d: `M${x(run[0].at)} 100L${path}V100Z` }),
          svg("path", { class: "line", d: `M${path}h0` }),
        ];
      }),
    ),
  );
  const legend = series.map(({ name, points }, index) => {
    const last = points.at(-1);
    return h("li", { class: `series-${index % COLOURS}` }, name, h("b", {}, last?.at === now ? format(last.value) : "–"));
  });
  return h(
    "figure",
    { class: "chart" },
    h("figcaption", {}, label),
    h("div", { class: "y-axis" }, [top, top / 2, 0].map((value) => h("span", {}, format(value)))),
    svg(
      "svg",
      { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": label },
      [0, top / 2].map((value) => rule(value, "grid")),
      limit ? rule(limit, "limit") : rule(top, "grid"),
      lines,
    ),
    h("div", { class: "x-axis" }, h("span", {}, `${duration(span)} ${isStale ? "earlier" : "ago"}`), h("span", {}, isStale ? time(now) : "now")),
    h("ul", { class: "legend" }, legend, limit ? h("li", { class: "limit" }, "Limit", h("b", {}, format(limit))) : null),
  );
}

/**
 * The next of 2, 4, 10, 20, 40, 100 and so on.
 * @param {number} value
 */
function roundUp(value) {
  const magnitude = 10 ** Math.floor(Math.log10(value));
  return magnitude * ([2, 4].find((step) => step * magnitude >= value) ?? 10);
}

/**
 * Splits points at the gaps.
 * @param {Point[]} points
 */
function runs(points) {
  /** @type {Point[][]} */
  const all = [];
  points.forEach((point, index) => {
    if (index === 0 || point.at - points[index - 1].at > GAP_MS) all.push([]);
    all[all.length - 1].push(point);
  });
  return all;
}

/**
 * A bar that shows use against a limit.
 * @param {string} label
 * @param {number} used
 * @param {number} limit
 * @param {(value: number) => string} format
 * @param {{ warn?: boolean, caption?: boolean }} options `warn` turns a nearly full bar red.
 */
export function meter(label, used, limit, format, { warn = true, caption = true } = {}) {
  const share = Math.min(used / Math.max(limit, 1), 1);
  const fill = h("span", { class: warn && share > 0.9 && "full" });
  fill.style.width = used > 0 ? `max(3px, ${(share * 100).toFixed(1)}%)` : "0";
  const range = { "aria-valuemin": 0, "aria-valuemax": Math.max(limit, used), "aria-valuenow": used };
  return h(
    "div",
    { class: "meter" },
    caption && h("span", {}, label),
    h("span", { class: "amount" }, format(used), h("span", { class: "muted" }, ` of ${format(limit)}`)),
    h("div", { role: "meter", "aria-label": label, ...range }, fill),
  );
}
