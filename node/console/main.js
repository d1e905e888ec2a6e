// The console's frame: sign-in, navigation, the partition selector and the current view.
/** @import { Deployment, Partitions } from "./types.js" */
import { address, linker } from "./address.js";
import { ApiError, admin, scoped, token } from "./api.js";
import { follow, groups, keepPolling, latest, onSample, poll, whyStale } from "./cluster.js";
import { h, patch, show, svg } from "./dom.js";
import { time } from "./format.js";
import { organizationNames } from "./organizations.js";
import { backups } from "./views/backups.js";
import { deployments } from "./views/deployments.js";
import { derived } from "./views/derived.js";
import { functions } from "./views/functions.js";
import { jobs } from "./views/jobs.js";
import { logs } from "./views/logs.js";
import { overview } from "./views/overview.js";
import { partitions } from "./views/partitions.js";
import { tables } from "./views/tables.js";
import { code, empty, failure, muted, notice } from "./widgets.js";

/** A view with `application` shows one partition and needs its manifest. */
const VIEWS = [
  { id: "overview", title: "Overview", render: overview, icon: "M3 12h4l3-8 4 16 3-8h4" },
  { id: "tables", title: "Tables", render: tables, application: true, icon: "M4 5h16v14H4zM4 10h16M10 5v14" },
  { id: "functions", title: "Functions", render: functions, application: true, icon: "m8 7-5 5 5 5m8-10 5 5-5 5M13.5 5l-3 14" },
  { id: "logs", title: "Logs", render: logs, icon: "M4 6h16M4 10h10M4 14h16M4 18h10" },
  { id: "derived", title: "Derived values", render: derived, application: true, icon: "M3 4h6v5H3zm0 11h6v5H3zm12-5.5h6v5h-6zM9 6.5h3v11H9m3-5.5h3" },
  { id: "jobs", title: "Timers and queues", render: jobs, application: true, icon: "M12 4a8 8 0 1 0 0 16 8 8 0 0 0 0-16m0 4v4l3 2" },
  { id: "partitions", title: "Partitions", render: partitions, icon: "M4 4h7v7H4zm9 0h7v7h-7zM4 13h7v7H4zm9 0h7v7h-7z" },
  { id: "deployments", title: "Deployments", render: deployments, icon: "m12 4 9 5-9 5-9-5zM3 14.5l9 5 9-5" },
  { id: "backups", title: "Backups", render: backups, icon: "M3 5h18v4H3zm2 4v10h14V9m-9 4h4" },
];

const brand = () => h("div", { class: "brand" }, h("img", { src: "icon.svg", alt: "" }), "Flower");

/** @param {unknown} error */
const isRefused = (error) => error instanceof ApiError && [401, 403].includes(error.problem.status ?? 0);

/** Moves a token out of the address, so that it is neither shown nor bookmarked. */
function takeToken() {
  const given = new URLSearchParams(location.hash.slice(1)).get("token");
  if (!location.hash.startsWith("#token=") || given === null) return false;
  token.set(given);
  history.replaceState(null, "", "#/overview");
  return true;
}

/** The address, with the view that it names. */
function route() {
  const { view, ...rest } = address();
  return { ...rest, view: VIEWS.find(({ id }) => id === view) ?? VIEWS[0] };
}

/**
 * Scrolls a list of links, which is one long line on a phone, to the current one.
 * @param {Element} scope
 */
const revealCurrent = (scope) => scope.querySelector("nav [aria-current]")?.scrollIntoView({ block: "nearest", inline: "nearest" });

/**
 * Renders the view that the address names, and renders it again after a deployment.
 * @param {HTMLElement} main
 * @param {AbortSignal} signal
 */
function openView(main, signal) {
  const { view, item, params, partition } = route();
  const context = { item, params, partition, link: linker(partition), manifest: { tables: {}, functions: {} }, signal };
  document.title = `Flower · ${view.title}`;
  if (!view.application) return show(main, view.render(context));

  let rendered = new AbortController();
  signal.addEventListener("abort", () => rendered.abort());
  /** @type {string | undefined} */
  let hash;
  async function load() {
    /** @type {Deployment | null} */
    const deployment = await admin(scoped(partition, "deployment"));
    if (signal.aborted || (deployment && deployment.hash === hash)) return;
    rendered.abort();
    rendered = new AbortController();
    hash = deployment?.hash;
    if (!deployment) return show(main, empty("No application is deployed", "Deploy one with ", code("flower deploy app.js"), "."));
    show(main, view.render({ ...context, params: address().params, manifest: deployment.manifest, signal: rendered.signal }));
    revealCurrent(main);
  }
  show(main);
  // An open view reports its own errors, and must not lose its input to a brief outage.
  follow(signal, load, (error) => hash || show(main, failure(error)));
}

/** @param {AbortSignal} session */
function partitionSelector(session) {
  const select = h("select", { id: "partition" });
  /** @type {string[]} */
  let names = [];
  /** @type {Map<string, string>} */
  let organizations = new Map();
  /** @param {string} name */
  const label = (name) => (organizations.get(name) ? `${organizations.get(name)} (${name})` : name);
  function render() {
    const { partition } = route();
    const all = [...new Set(["_", ...names, partition])];
    patch(select, all.map((value) => h("option", { value }, value === "_" ? "_ (default)" : label(value))));
    select.value = partition;
  }
  async function load() {
    /** @type {Partitions} */
    const list = await admin("partitions");
    names = list.partitions.map(({ name }) => name);
    render();
    organizations = await organizationNames(list);
    render();
  }
  const counts = () => groups().map((group) => group.report?.partitioning?.partitions).join();
  // The overview explains an outage; the selector keeps the names that it has.
  const reload = follow(session, load, () => {}, counts);
  select.addEventListener("focus", reload);
  select.addEventListener("change", () => {
    const { view, item } = route();
    location.hash = linker(select.value)(view.id, item);
  });
  addEventListener("hashchange", render, { signal: session });
  render();
  return h("div", { class: "partition" }, h("label", { for: "partition" }, "Partition"), select);
}

function openConsole() {
  const session = new AbortController();
  const { signal } = session;
  const [main, nav, banner, node] = [h("main"), h("nav", { "aria-label": "Views" }), h("div", { class: "banner" }), h("div")];
  let page = new AbortController();
  /** @param {unknown} [error] */
  function leave(error) {
    session.abort();
    page.abort();
    signIn(error);
  }
  function navigate() {
    page.abort();
    page = new AbortController();
    for (const dialog of Array.from(document.querySelectorAll("dialog"))) dialog.close();
    const { view, partition } = route();
    const links = VIEWS.map(({ id, title, icon }) => {
      const picture = svg("svg", { viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: icon }));
      return h("a", { href: linker(partition)(id), "aria-current": id === view.id && "page" }, picture, title);
    });
    patch(nav, links);
    revealCurrent(nav);
    openView(main, page.signal);
  }
  const signOut = token.get() && h("button", { class: "link", onclick: () => leave() }, "Sign out");
  const sidebar = h("aside", {}, brand(), partitionSelector(signal), nav, h("footer", {}, node, signOut));
  show(document.body, sidebar, h("div", { class: "page" }, banner, main));
  onSample(signal, () => {
    const { name, version } = latest().local.identity;
    const own = token.get() && latest().token;
    patch(node, own && h("div", {}, "Signed in as ", h("b", {}, own.name), ` (${own.role})`), h("div", {}, "Connected to ", h("b", {}, name)), muted(`Flower ${version}`));
  });
  onSample(signal, () => {
    const error = whyStale();
    if (isRefused(error)) return leave(error);
    main.classList.toggle("stale", error !== null);
    patch(banner, error !== null && [failure(error), notice("warn", `The figures below may be out of date. The last response came at ${time(latest().at)}.`)]);
  });
  keepPolling(signal);
  addEventListener("hashchange", navigate, { signal });
  navigate();
}

/** @param {unknown} [error] Why the previous token was refused. */
function signIn(error) {
  const refused = token.get() && error;
  token.clear();
  // A header cannot carry other characters.
  const input = h("input", { id: "token", type: "password", required: true, pattern: "\\s*[!-~]+\\s*", autocomplete: "off" });
  /** @param {Event} event */
  function onsubmit(event) {
    event.preventDefault();
    token.set(input.value.trim());
    start();
  }
  const form = h(
    "form",
    { class: "sign-in card", onsubmit },
    brand(),
    h("label", { for: "token" }, "Token"),
    input,
    refused ? failure(error) : null,
    h("button", { class: "primary" }, "Sign in"),
    muted("On Kubernetes, ", code("kubectl flower console NAME"), " signs you in."),
  );
  show(document.body, form);
  input.focus();
}

async function start() {
  try {
    await poll();
  } catch (error) {
    if (isRefused(error) || error instanceof TypeError) return signIn(error);
    show(document.body, h("div", { class: "sign-in card" }, brand(), failure(error), muted("Retrying…")));
    setTimeout(start, 2000);
    return;
  }
  openConsole();
}

addEventListener("hashchange", () => takeToken() && location.reload());
takeToken();
start();
