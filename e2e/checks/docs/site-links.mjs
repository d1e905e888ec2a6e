// An mdBook preprocessor that adapts links which were written for GitHub. A link to a README.md or its folder
// leads to that folder's index, and a link to any file that is not a page leads to SOURCE_URL.
import { posix } from "node:path";
import { json } from "node:stream/consumers";

/** @typedef {{ path: string | null, content: string, sub_items: Item[] }} Chapter */
/** @typedef {{ Chapter?: Chapter }} Item */

/** Code and images come first, so that they match and stay unchanged. */
const CODE_IMAGE_OR_LINK = /^ *```[\s\S]*?^ *```|`[^`]+`|!\[[^\]]*\]\([^)]*\)|\]\((?<path>[^)#:\s]+)(?<anchor>#[^)\s]*)?\)/gm;

/** @type {(items: Item[]) => Chapter[]} */
const chaptersOf = (items) => items.flatMap(({ Chapter }) => (Chapter ? [Chapter, ...chaptersOf(Chapter.sub_items)] : []));

/** @type {(link: string, from: string, pages: Set<string | null>) => string} */
function siteLink(link, from, pages) {
  const file = posix.join(posix.dirname(from), link);
  if (pages.has(posix.join(file, "README.md"))) return posix.join(link, "index.md");
  if (pages.has(file)) return link.replace(/README\.md$/, "index.md");
  return `${process.env.SOURCE_URL}/${posix.join("docs", file)}`;
}

// mdBook first asks whether a renderer is supported, and exit code 0 says yes.
if (process.argv[2] !== "supports") {
  if (!process.env.SOURCE_URL) throw new Error("SOURCE_URL is not set; run e2e/checks/docs/build-site");
  const [, book] = /** @type {[unknown, { items: Item[] }]} */ (await json(process.stdin));
  const chapters = chaptersOf(book.items);
  const pages = new Set(chapters.map(({ path }) => path));
  for (const chapter of chapters) {
    chapter.content = chapter.content.replace(CODE_IMAGE_OR_LINK, (text, path, anchor) =>
      path ? `](${siteLink(path, chapter.path ?? "", pages)}${anchor ?? ""})` : text,
    );
  }
  process.stdout.write(JSON.stringify(book));
}
