// The helpers of the browser tests, with types and with the environment that `e2e/suites/browser/run` gives them.
import { root, shell, target, tools } from "./tools.mjs";

export { eventually } from "../../../node/tests/launcher.mjs";

/** @import { Browser, BrowserContextOptions, Page } from "playwright-core" */

/**
 * @typedef {object} Support
 * @property {() => Promise<Browser>} startBrowser
 * @property {(browser: Browser, options?: BrowserContextOptions) => Promise<{ page: Page, errors: string[] }>} openPage
 * @property {(page: Page, name: string) => Promise<unknown>} screenshot
 */

process.env.CHROMIUM ||= shell("command -v chromium || command -v chromium-browser || command -v google-chrome || true");
if (!process.env.CHROMIUM) throw new Error("Chromium is not on PATH; install it or set CHROMIUM");
process.env.TOOLS = tools;
process.env.SCREENSHOTS ||= `${target}/browser`;

/** @type {Support} */
const support = await import(`${root}e2e/suites/browser/tests/support.mjs`);
export const { startBrowser, openPage, screenshot } = support;
