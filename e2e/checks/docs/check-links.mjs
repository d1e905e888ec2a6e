// Checks the links, images and anchors of every Markdown file as GitHub resolves them, and that SUMMARY.md lists every page.
import { existsSync, readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { pathToFileURL } from "node:url";
import { requireTool, root, shell } from "./tools.mjs";

/** @type {typeof import("marked")} */
const { marked } = await import(pathToFileURL(requireTool.resolve("marked")).href);

/** @param {string} file */
function parse(file) {
  /** @type {string[]} */
  const links = [];
  const anchors = new Set();
  marked.walkTokens(marked.lexer(readFileSync(join(root, file), "utf8")), (token) => {
    if (token.type === "link" || token.type === "image") links.push(token.href);
    if (token.type !== "heading") return;
    const text = token.text.replace(/\]\([^)]*\)/g, "");
    const slug = text.toLowerCase().replace(/[^\p{L}\p{N}_ -]/gu, "").replaceAll(" ", "-");
    let anchor = slug;
    for (let repeat = 1; anchors.has(anchor); repeat++) anchor = `${slug}-${repeat}`;
    anchors.add(anchor);
  });
  return { links: links.filter((link) => !/^[a-z]+:/.test(link)), anchors };
}

const files = shell("git ls-files --cached --others --exclude-standard '*.md'").split("\n");
const pages = new Map(files.filter((file) => existsSync(join(root, file))).map((file) => [file, parse(file)]));
const problems = [];
for (const [file, { links }] of pages) {
  for (const link of links) {
    const [path, anchor] = decodeURI(link).split("#");
    const target = path ? join(dirname(file), path) : file;
    if (target.startsWith("..") || !existsSync(join(root, target))) problems.push(`${file}: ${link} does not exist`);
    else if (anchor && !pages.get(target)?.anchors.has(anchor)) problems.push(`${file}: ${link} names no heading`);
  }
}

const listed = ["SUMMARY.md", ...(pages.get("docs/SUMMARY.md")?.links ?? [])];
for (const file of pages.keys()) {
  if (file.startsWith("docs/") && !listed.includes(relative("docs", file))) problems.push(`${file} is not in docs/SUMMARY.md`);
}

for (const problem of problems) console.error(problem);
console.log(`${pages.size} pages, ${problems.length} problems`);
process.exitCode = problems.length > 0 ? 1 : 0;
