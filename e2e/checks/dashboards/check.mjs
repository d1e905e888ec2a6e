// Checks the units and thresholds of the dashboards, and writes the inputs of two further checks into
// the tools' folder: dashboards.ts for tsc, and queries.json for promtool.
import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";

/**
 * @typedef {object} Panel
 * @property {string} type
 * @property {string} title
 * @property {{ expr: string }[]} [targets]
 * @property {{ defaults: { unit?: string, thresholds?: { steps: { value: number | null }[] } } }} [fieldConfig]
 */

const FOLDER = "charts/flower-operator/dashboards";
const tools = resolve(process.argv[2]);
const load = createRequire(join(tools, "index.js"));
// The package expects a browser.
const { window } = new (load("jsdom").JSDOM)("", { url: "http://localhost" });
Object.assign(globalThis, { window, document: window.document, localStorage: window.localStorage });
const grafana = load("@grafana/data");

/** @type {{ title: string, panels: Panel[] }[]} */
const dashboards = readdirSync(FOLDER).map((name) => JSON.parse(readFileSync(join(FOLDER, name), "utf8")));
const panels = dashboards.flatMap((dashboard) => dashboard.panels);

/** @param {string} title */
function panelCalled(title) {
  const found = panels.find((panel) => panel.title === title);
  assert.ok(found, `no panel is called ${title}`);
  return found;
}

/**
 * A panel's thresholds as Grafana loads them.
 * @param {Panel} panel
 */
function steps(panel) {
  const stored = panel.fieldConfig?.defaults.thresholds?.steps ?? [];
  return stored.map((step) => ({ ...step, value: step.value ?? -Infinity }));
}

for (const panel of panels) {
  const unit = panel.fieldConfig?.defaults.unit;
  assert.ok(!unit || unit in grafana.getValueFormatterIndex(), `${panel.title} has the unknown unit ${unit}`);
  assert.deepEqual(steps(panel), grafana.sortThresholds(steps(panel)), `${panel.title} has unordered thresholds`);
}

const PANEL_TYPES = { bargauge: "BarGauge", row: "RowPanel", stat: "Stat", timeseries: "TimeSeries" };
const declarations = dashboards.flatMap(({ panels, ...dashboard }) => [
  `(${JSON.stringify(dashboard)}) satisfies Json<Dashboard>;`,
  ...panels.map((panel) => {
    const type = Reflect.get(PANEL_TYPES, panel.type);
    assert.ok(type, `${panel.title} has the type ${panel.type}; add it to this check`);
    return `(${JSON.stringify(panel)}) satisfies Json<${type}>;`;
  }),
]);
writeFileSync(
  join(tools, "dashboards.ts"),
  `import type { Dashboard, Panel, RowPanel } from "@grafana/schema";
import type * as bars from "@grafana/schema/dist/esm/raw/composable/bargauge/panelcfg/x/BarGaugePanelCfg_types.gen";
import type * as stat from "@grafana/schema/dist/esm/raw/composable/stat/panelcfg/x/StatPanelCfg_types.gen";
import type * as series from "@grafana/schema/dist/esm/raw/composable/timeseries/panelcfg/x/TimeSeriesPanelCfg_types.gen";

// Enums become their values, and every field is optional because Grafana fills in defaults.
type Json<T> = T extends string ? \`\${T}\`
  : T extends (infer Item)[] ? Json<Item>[]
  : T extends object ? { [Key in keyof T]?: Json<T[Key]> }
  : T;
type Config = NonNullable<Panel["fieldConfig"]>;
type Of<Options, Custom> = Omit<Panel, "options" | "fieldConfig"> & {
  options: Options;
  fieldConfig: Omit<Config, "defaults"> & { defaults: Omit<Config["defaults"], "custom"> & { custom: Custom } };
};
type BarGauge = Of<bars.Options, never>;
type Stat = Of<stat.Options, never>;
type TimeSeries = Of<series.Options, series.FieldConfig>;
${declarations.join("\n")}
`,
);

/**
 * A promtool test of what a panel's first query shows.
 * @param {string} title
 * @param {Record<string, string>} series values by the start of a series, up to its last own label
 * @param {string} labels
 * @param {number} value
 */
function shows(title, series, labels, value) {
  const variables = { kubernetes: "", namespace: "shop", cluster: "orders", group: ".*", __rate_interval: "2m" };
  const expr = panelCalled(title).targets?.[0].expr.replace(/\$(\w+)/g, (_, name) => Reflect.get(variables, name));
  return {
    interval: "1m",
    input_series: Object.entries(series).map(([start, values]) => ({
      series: `${start}, namespace="shop", flower_cluster="orders"}`,
      values,
    })),
    promql_expr_test: [{ expr, eval_time: "4m", exp_samples: [{ labels, value }] }],
  };
}

/**
 * Checks the tile beside a healthy group 0.
 * @param {Record<string, string>} group1
 * @param {number} value
 * @param {string} color
 */
function leaders(group1, value, color) {
  assert.equal(grafana.getActiveThreshold(value, steps(panelCalled("Leaders"))).color, color);
  return shows("Leaders", { 'flower_is_leader{flower_group="0"': "1x5", ...group1 }, "{}", value);
}

/** @param {string} pod */
const mutations = (pod) => `flower_client_calls_total{flower_group="0", kind="mutation", outcome="ok", pod="${pod}"`;
const HUNDRED_A_SECOND = "0+6000x5";
const forwarded = { [mutations("follower")]: HUNDRED_A_SECOND, [mutations("leader")]: "0x5" };
const lagging = { 'flower_follower_lag_entries{member="7a", pod="leader"': "9x5" };
/** @param {string} type */
const condition = (type) => `flower_operator_cluster_condition{condition="${type}", reason="R"`;
const tests = [
  ...["JobsHeld", "PlaintextExposed"].flatMap((type) => [
    shows("Failing conditions", { [condition(type)]: "1x5" }, `{condition="${type}", reason="R"}`, 1),
    shows("Failing conditions", { [condition(type)]: "0x5" }, '{condition="None"}', 0),
  ]),
  leaders({ 'flower_is_leader{flower_group="1"': "1x5" }, 1, "green"),
  leaders({ 'flower_is_leader{flower_group="1"': "0x5" }, 0, "red"),
  // No pod of group 1 can be scraped.
  leaders({ 'flower_operator_group_quorum_margin{flower_group="1"': "-1x5" }, 0, "red"),
  leaders({ 'flower_operator_group_quorum_margin{flower_group="1"': "0x5" }, 1, "green"),
  shows("Follower lag", { ...lagging, 'flower_operator_member_up{member="7a", pod="follower"': "0x5" }, '{pod="follower"}', 9),
  shows("Follower lag", lagging, '{pod="7a"}', 9),
  // A cluster of the same name in another Kubernetes cluster.
  shows("Mutations by outcome", { ...forwarded, [`${mutations("leader")}, cluster="west"`]: HUNDRED_A_SECOND }, '{outcome="ok"}', 100),
  shows("Mutations by outcome", forwarded, '{outcome="ok"}', 100),
];
writeFileSync(join(tools, "queries.json"), JSON.stringify({ tests }));
