// The configuration of VitePress. hack/scripts/docs.sh runs it beside a copy of docs/.
import { readFileSync } from "node:fs";
import { posix } from "node:path";
import { search } from "./search.js";

const repository = process.env.REPOSITORY_URL;

// In docs/README.md, this comment separates the home page from the table of contents.
const sidebarMark = "<!-- Sidebar:";

// readSidebar turns the headings and lists of the front page into the sidebar, so that there is one table of contents.
function readSidebar() {
  const parts = [];
  let group;

  for (const line of readFileSync("docs/README.md", "utf8").split(sidebarMark)[1].split("\n")) {
    const page = line.match(/^- \[(.+?)\]\((.+?)\.md\)/);
    if (line.startsWith("## ")) {
      group = { text: line.slice(3), items: [] };
      parts.push(group);
    } else if (line.startsWith("### ")) {
      group = { text: line.slice(4), items: [], collapsed: true };
      parts.at(-1).items.push(group);
    } else if (page) {
      group.items.push({ text: page[1], link: "/" + page[2] });
    }
  }

  return parts;
}

function firstLink(item) {
  return item.link ?? firstLink(item.items[0]);
}

// slugify returns GitHub's anchor for a heading, so that one link works in the repository and on the site.
function slugify(title) {
  return title.trim().toLowerCase().replace(/[^\p{L}\p{N}\s_-]/gu, "").replaceAll(" ", "-");
}

// linkToSource points the links that leave docs/ to the repository. Without one, it shows their paths as text.
function linkToSource(state) {
  const folder = posix.dirname(posix.join("docs", state.env.relativePath ?? "index.md"));
  const tokens = state.tokens.flatMap((block) => block.children ?? []);

  for (const [i, token] of tokens.entries()) {
    const target = token.type === "link_open" && posix.join(folder, token.attrGet("href"));
    if (!target || target.startsWith("docs/")) {
      continue;
    }

    if (repository) {
      token.attrSet("href", `${repository}/blob/HEAD/${target}`);
    } else {
      const end = tokens.slice(i).find((next) => next.type === "link_close");
      Object.assign(token, { type: "text", content: "" });
      Object.assign(end, { type: "text", content: ` (${target} in the source)` });
    }
  }
}

function omitContents(state) {
  state.src = state.src.split(sidebarMark)[0];
}

// escapeBraces keeps Vue from evaluating a Helm template in the text, such as {{ .Release.Name }}.
function escapeBraces(md) {
  const render = md.renderer.rules.text;
  md.renderer.rules.text = (...args) => render(...args).replaceAll("{{", "&#123;&#123;");
}

// These pages have wide tables, drawings or manifests, which get the room of the outline.
const widePages = /\/(metrics|differences|architecture|production)\.md$/;

// These pages have no outline either, and their own rules in style.css.
const pageClasses = {
  "index.md": "home",
  "reference/api.md": "fields",
  "reference/api-backups.md": "fields",
  "reference/status.md": "fields",
  "reference/charts.md": "fields",
};

const sidebar = readSidebar();

export default {
  title: "Raftsman",
  description: "A replicated key-value store with the etcd v3 API, and its Kubernetes operator",
  base: process.env.DOCS_BASE || "/",
  srcDir: "docs",
  outDir: "../../dist/docs",
  rewrites: { "README.md": "index.md" },
  head: [["style", {}, readFileSync("style.css", "utf8")]],
  transformPageData(page) {
    page.frontmatter.pageClass = pageClasses[page.relativePath];
    page.frontmatter.aside = !page.frontmatter.pageClass && !widePages.test(page.relativePath);
  },
  markdown: {
    anchor: { slugify },
    attrs: { disable: true }, // braces are text, as on GitHub
    config(md) {
      md.core.ruler.before("normalize", "omit-contents", omitContents);
      md.core.ruler.push("link-to-source", linkToSource);
      escapeBraces(md);
    },
  },
  themeConfig: {
    sidebar,
    nav: sidebar.map((part) => ({ text: part.text, link: firstLink(part) })),
    outline: [2, 3],
    search,
  },
};
