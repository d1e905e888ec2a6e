// Reads the steps of a tutorial page. Every code block must be one of these:
//
//   A `sh` block runs in the first terminal. A comment on the line before it changes that:
//     <!-- test: skip -->              It is not run: it installs Flower, has the reader's own values, or is optional.
//     <!-- test: second terminal -->   It replaces the program in the second terminal, and keeps running.
//     <!-- test: repeat -->            It is repeated until it prints the expected output.
//   A `text` block has lines that the `sh` block before it must print. `…` matches any text.
//   Any other block is a file, and follows a line that ends with "Create `PATH`:" or "Replace `PATH`:".
//
// Two comments stand for what the prose tells the reader to do:
//     <!-- test: stop -->              Ctrl-C in the second terminal.
//     <!-- test: browser, NAME -->     The visit NAME in visits.mjs.

/**
 * @typedef {{ kind: "shell", mode: string, script: string, expected: string[] }} ShellStep
 * @typedef {{ kind: "file", path: string, isNew: boolean, text: string }} FileStep
 * @typedef {ShellStep | FileStep | { kind: "stop" } | { kind: "browser", name: string }} Step
 */

const MODES = ["", "skip", "second terminal", "repeat"];
const BLOCK_OR_COMMENT = /^(?:<!-- test: (?<mode>.*) -->\n)?```(?<language>\w*)\n(?<body>[\s\S]*?)^```$|^<!-- test: (?<comment>.*) -->$/gm;

/** @type {(comment: string) => Step} */
function commentStep(comment) {
  if (comment === "stop") return { kind: "stop" };
  if (comment.startsWith("browser, ")) return { kind: "browser", name: comment.slice("browser, ".length) };
  throw new Error(`the comment "test: ${comment}" is unknown, or is not directly above a sh block`);
}

/** @type {(prose: string, text: string) => Step} */
function fileStep(prose, text) {
  const [, verb, path] = /(Create|Replace)\s`([^`]+)`:\s*$/.exec(prose) ?? [];
  if (!path) throw new Error(`no file is named before this block:\n${text}`);
  return { kind: "file", path, isNew: verb === "Create", text };
}

/** @param {string} markdown */
export function parseSteps(markdown) {
  /** @type {Step[]} */
  const steps = [];
  for (const match of markdown.matchAll(BLOCK_OR_COMMENT)) {
    const { mode = "", language, body, comment } = match.groups ?? {};
    const previous = steps.at(-1);
    if (comment) steps.push(commentStep(comment));
    else if (language === "sh" && MODES.includes(mode)) steps.push({ kind: "shell", mode, script: body, expected: [] });
    else if (mode) throw new Error(`the comment "test: ${mode}" does not apply to this block:\n${body}`);
    else if (language !== "text") steps.push(fileStep(markdown.slice(0, match.index), body));
    else if (previous?.kind === "shell") previous.expected.push(...body.trim().split("\n"));
    else throw new Error(`no sh block precedes this output:\n${body}`);
  }
  if (markdown.replace(BLOCK_OR_COMMENT, "").includes("```")) throw new Error("a code block is indented or not closed, and would not run");
  return steps;
}

/**
 * The expected lines that the output lacks.
 * @type {(step: ShellStep, output: string) => string[]}
 */
export function missingLines({ expected }, output) {
  /** @param {string} line */
  const pattern = (line) => new RegExp(line.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&").replaceAll("…", ".*").replace(/\d$/, "$&(?!\\d)"));
  return expected.filter((line) => !pattern(line).test(output));
}
