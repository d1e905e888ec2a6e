// Checks that the reference pages of the JavaScript packages match their .d.ts files, or writes them with --write.
// An export becomes a heading, its comment and its declaration, in which the members keep their comments.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { requireTool, root } from "./tools.mjs";

/** @import { Statement } from "typescript/ast" */
/** @typedef {{ isExported: boolean, isType: boolean, comments: string[], declarations: string[] }} Entry */

/** @type {typeof import("typescript/ast")} */
const ts = requireTool("typescript/ast");
/** @type {typeof import("typescript/sync")} */
const { API } = requireTool("typescript/sync");
using compiler = new API();

/** The modules of each page, with their files in node/sdk. */
const PAGES = {
  sdk: {
    about: "What an application imports, and the helper for its tests. The [application guide](../guide.md) explains them with examples.",
    modules: { "@flower/sdk": ["index.d.ts", "files.d.ts"], "@flower/sdk/testing": ["testing.d.ts"] },
  },
  client: {
    about: "The client for browsers and Node.js. See the guides to the [client](../guide/client.md), [watches](../guide/watches.md) and [React](../guide/react.md).",
    modules: {
      "@flower/client": ["client/client.d.ts"],
      "@flower/client/react": ["client/react.d.ts"],
      "@flower/client/pages": ["client/pages.d.ts"],
    },
  },
  auth: {
    about: "Passwords, providers and sessions. See the guide to [logins](../guide/logins.md).",
    modules: { "@flower/auth": ["auth/index.d.ts"], "@flower/auth/client": ["auth/client.d.ts"], "@flower/auth/testing": ["auth/testing.d.ts"] },
  },
};

/** @param {Statement} statement */
function nameOf(statement) {
  if (ts.isImportDeclaration(statement) || ts.isExportDeclaration(statement)) return undefined;
  const [declaration] = ts.isVariableStatement(statement) ? statement.declarationList.declarations : [statement];
  const name = ts.getNameOfDeclaration(/** @type {import("typescript/ast").Declaration} */ (declaration));
  if (!name) throw new Error(`cannot document this statement: ${statement.getText()}`);
  return name.getText();
}

/** The statement's JSDoc comment as Markdown. @param {Statement} statement */
function commentOf(statement) {
  const [, comment = ""] = /\/\*\*([\s\S]*?)\*\//.exec(statement.getFullText().slice(0, statement.getLeadingTriviaWidth())) ?? [];
  return comment.replace(/^ *\* ?/gm, "").replace(/^@param (\w+)/gm, "\n`$1`:").trim();
}

/** The declarations by name. Overloads share an entry. @param {string[]} files */
function entriesOf(files) {
  /** @type {Map<string, Entry>} */
  const entries = new Map();
  for (const file of files) {
    using parsed = compiler.createSourceFileFromFile(join(root, "node/sdk", file));
    for (const statement of parsed.sourceFile.statements) {
      const name = nameOf(statement);
      if (!name) continue;
      const text = statement.getText().replace(/^ *\/\/ biome-ignore.*\n/gm, "");
      const isType = ts.isInterfaceDeclaration(statement) || ts.isTypeAliasDeclaration(statement);
      const entry = entries.get(name) ?? { isExported: text.startsWith("export "), isType, comments: [], declarations: [] };
      entry.comments.push(commentOf(statement));
      entry.declarations.push(text.replace(/^(export |declare )+/, ""));
      entries.set(name, entry);
    }
  }
  return [...entries];
}

/** @param {string[]} declarations */
const code = (declarations) => `\`\`\`ts\n${declarations.join("\n")}\n\`\`\``;

/** @type {(module: string, files: string[]) => string[]} */
function section(module, files) {
  const entries = entriesOf(files);
  const exported = entries.filter(([, entry]) => entry.isExported).sort(([, a], [, b]) => Number(a.isType) - Number(b.isType));
  const helpers = entries.flatMap(([, entry]) => (entry.isExported ? [] : entry.declarations));
  return [
    `## \`${module}\``,
    ...exported.flatMap(([name, { comments, declarations }]) => [`### \`${name}\``, ...comments.filter(Boolean), code(declarations)]),
    ...(helpers.length > 0 ? ["### Helper types", "The declarations above use these, which the module does not export.", code(helpers)] : []),
  ];
}

for (const [name, { about, modules }] of Object.entries(PAGES)) {
  const blocks = [
    `# @flower/${name}`,
    "<!-- Generated from node/sdk by `node e2e/checks/docs/sdk-reference.mjs --write`. -->",
    `${about} Each module lists its functions and values, and then its types.`,
    ...Object.entries(modules).flatMap(([module, files]) => section(module, files)),
  ];
  const text = `${blocks.join("\n\n")}\n`;
  const page = `docs/reference/${name}.md`;
  const file = join(root, page);
  if (process.argv[2] === "--write") writeFileSync(file, text);
  else if (!existsSync(file) || readFileSync(file, "utf8") !== text) {
    console.error(`${page} is out of date; run node e2e/checks/docs/sdk-reference.mjs --write`);
    process.exitCode = 1;
  }
}
