// Does for a dashboard what Grafana's Prometheus data source does.
import assert from "node:assert/strict";

async function get(path, parameters) {
  const body = await (await fetch(`${process.env.PROMETHEUS}/api/v1/${path}?${new URLSearchParams(parameters)}`)).json();
  assert.equal(body.status, "success", JSON.stringify([parameters, body]));
  return body.data;
}

/** Returns the panels with their series. Each picker must offer the value in `chosen`, or else takes all. */
export async function loadPanels({ templating, panels }, chosen, { from, to, step }) {
  const values = { __rate_interval: `${4 * step}s`, __interval: `${step}s`, __range: `${to - from}s` };
  const filled = (text) => text.replace(/\$\{?(\w+)\}?/g, (_, name) => values[name] ?? assert.fail(`$${name} is not a variable`));
  async function optionsOf(query, regex) {
    const [, selector, label] = /^label_values\((.*), (\w+)\)$/.exec(query) ?? [];
    if (label) return get(`label/${label}/values`, { "match[]": selector, start: from, end: to });
    const { result } = await get("query", { query: /^query_result\((.*)\)$/.exec(query)[1], time: to });
    const lines = result.map(({ metric }) => Object.entries(metric).map(([name, value]) => `${name}="${value}"`).join());
    const options = lines.flatMap((line) => new RegExp(regex.slice(1, -1)).exec(line)?.[1] ?? []);
    return options.length > 0 ? options : [""];
  }
  for (const { name, query, regex, allValue } of templating.list.filter(({ type }) => type === "query")) {
    const offered = await optionsOf(filled(query), regex);
    assert.ok(name in chosen ? offered.includes(chosen[name]) : allValue, `the picker ${name} offers ${offered}`);
    values[name] = chosen[name] ?? allValue;
  }
  async function seriesOf({ expr, instant, legendFormat }) {
    const query = filled(expr);
    const { result } = await (instant ? get("query", { query, time: to }) : get("query_range", { query, start: from, end: to, step }));
    return result.map(({ metric, value, values = [value] }) => ({ name: legendFormat.replace(/{{(\w+)}}/g, (_, label) => metric[label] ?? ""), values }));
  }
  const loaded = [];
  for (const panel of panels) loaded.push({ ...panel, series: (await Promise.all((panel.targets ?? []).map(seriesOf))).flat() });
  return loaded;
}
