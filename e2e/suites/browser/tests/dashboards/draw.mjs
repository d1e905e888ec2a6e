// Draws a dashboard of the chart, and saves its picture in SCREENSHOTS. `cluster.test.mjs` lists the other variables.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { eventually, openPage, requireTool, startBrowser } from "../support.mjs";
import { loadPanels } from "./prometheus.mjs";

const { NAMESPACE, FROM, TO, SCREENSHOTS, TOOLS } = process.env;
assert.ok(NAMESPACE && FROM && TO && "the cluster test `dashboard-pictures` runs this file");
const here = (path) => fileURLToPath(new URL(path, import.meta.url));
export const FOLDER = here("../../../../../charts/flower-operator/dashboards");
const RANGE = { from: Number(FROM), to: Number(TO), step: 5 };
const WIDTH = 1_600;

function bundle() {
  const tools = join(TOOLS, "../grafana");
  mkdirSync(tools, { recursive: true });
  copyFileSync(here("package.json"), join(tools, "package.json"));
  execFileSync("npm", ["install", "--prefer-offline", "--legacy-peer-deps", "--no-audit", "--no-fund", "--loglevel=error"], { cwd: tools });
  const define = { "process.env.NODE_ENV": '"production"', global: "globalThis" };
  const options = { entryPoints: [here("page.jsx")], nodePaths: [join(tools, "node_modules")], jsx: "automatic", define, external: ["monaco-editor"] };
  const { outputFiles } = requireTool("esbuild").buildSync({ ...options, bundle: true, write: false, outdir: tools, logLevel: "error" });
  return Object.fromEntries(outputFiles.map(({ path, text }) => [path.split(".").at(-1), text]));
}

export const numbersOf = ({ series }) => series.flatMap(({ values }) => values.map(([, value]) => Number(value))).filter(Number.isFinite);

/**
 * Starts a browser for this test, and returns the function that draws.
 * @param {import("node:test").TestContext} t
 */
export async function startDrawing(t) {
  const { js, css } = bundle();
  const browser = await startBrowser();
  t.after(() => browser.close());

  /**
   * Returns the panels, each with the text that it shows.
   * @param {string} file
   * @param {string} cluster
   * @param {number} rows how much of the grid to draw
   */
  async function draw(file, cluster, rows = Infinity) {
    const dashboard = JSON.parse(readFileSync(join(FOLDER, file)));
    dashboard.panels = dashboard.panels.filter(({ gridPos }) => gridPos.y < rows);
    const panels = await loadPanels(dashboard, { kubernetes: "", namespace: NAMESPACE, cluster }, RANGE);
    const { page, errors } = await openPage(browser, { viewport: { width: WIDTH, height: 900 } });
    // The components need an origin with local storage. Their fonts and icons are in Grafana's server.
    await page.route("**/*", (route) => route.fulfill(route.request().isNavigationRequest() ? { contentType: "text/html", body: "<!doctype html><main>" } : { status: 404 }));
    await page.goto("http://localhost:3000/");
    await page.addStyleTag({ content: css });
    await page.addScriptTag({ content: js });
    assert.deepEqual(errors, []);
    await page.setViewportSize({ width: WIDTH, height: await page.evaluate((all) => draw(all), { panels, ...RANGE }) });
    const graphs = panels.filter(({ type, series }) => type === "timeseries" && series.length > 0);
    await eventually(async () => assert.ok(errors.length > 0 || (await page.locator("canvas").count()) === graphs.length));
    await page.screenshot({ path: join(SCREENSHOTS, `dashboard-${cluster}-${file.replace(".json", ".png")}`) });
    assert.deepEqual(errors, []);
    const texts = await page.locator("[data-title]").allInnerTexts();
    await page.close();
    return panels.filter(({ type }) => type !== "row").map((panel, index) => ({ ...panel, text: texts[index].replace(/\s+/g, " ").trim() }));
  }
  return draw;
}
