/** What the pages of a stream and of a topic share: the heading, tags, tiles and tabs. */
import { element, setState } from "../dom.js";
import { formatTtl } from "../format.js";
import { streamHref, streamsHref } from "../routes.js";

/** `subtitle` names the segment if the page shows one, and is otherwise null. */
export function pageHead(name, subtitle, tags, buttons) {
  const title = subtitle === null ? [name] : [element("a", { href: streamHref(name) }, name), " ", subtitle];
  return element(
    "div",
    { class: "page-head with-action" },
    element(
      "div",
      { class: "stream-title" },
      element("nav", { class: "crumbs", "aria-label": "Path" }, pathLinks(name, "Streams", streamsHref)),
      element("h1", { tabindex: "-1", class: "mono" }, title),
      tags,
    ),
    element("div", { class: "acts" }, buttons),
  );
}

/** Builds breadcrumbs: `/a/b/c` links to the root, `/a/` and `/a/b/`. `hrefOf` takes `{ prefix }`, without a prefix for the root. */
export function pathLinks(path, rootLabel, hrefOf) {
  const parts = path.split("/").slice(1, -1);
  const links = [element("a", { href: hrefOf({}) }, rootLabel)];
  for (const [index, part] of parts.entries()) {
    const href = hrefOf({ prefix: `/${parts.slice(0, index + 1).join("/")}/` });
    links.push(element("span", { "aria-hidden": "true" }, "/"), element("a", { href }, part === "" ? "(empty)" : part));
  }
  return links;
}

export function headTags(head) {
  const { isClosed, isCompact, isProtected, contentType, ttlSeconds, expiresAt, topicKind, segmentRange, nextSegments } = head;
  const lifetime =
    ttlSeconds !== null ? `expires ${formatTtl(ttlSeconds)} after its last use` : expiresAt !== null ? `expires ${expiresAt}` : null;
  const state = nextSegments.length > 0 ? "sealed" : isClosed ? "closed" : "open";
  const limits = segmentRange === null ? "" : `, ${segmentRange} segments`;
  return [
    element("span", { class: "tag", "data-state": isClosed ? "quiet" : "good" }, state),
    topicKind === null ? null : element("span", { class: "tag", "data-state": "topic" }, `${topicKind} topic${limits}`),
    element("span", { class: "tag mono" }, contentType === "" ? "no content type" : contentType),
    isCompact ? element("span", { class: "tag" }, "compacted") : null,
    isProtected ? element("span", { class: "tag" }, "protected") : null,
    lifetime === null ? null : element("span", { class: "tag", "data-state": "warn" }, lifetime),
  ].filter((tag) => tag !== null);
}

/** Takes the place of what the token may not see. */
export function deniedNotice(text) {
  return element("p", { class: "panel empty-line" }, text);
}

/** Says why a tab has just started over. */
export function erasureNotice() {
  return element("p", { class: "warning", role: "status" }, "Records were erased, so those shown here have been read again.");
}

export function statTile(label, value) {
  return element("div", { class: "panel tile" }, element("h2", {}, label), element("p", { class: "tile-value" }, value));
}

/** Each of `links` is `{ view, label, href }`. */
export function markTabs(tabs, links, shown) {
  if (tabs.children.length === 0) tabs.append(...links.map(({ label, href }) => element("a", { href }, label)));
  for (const [index, { view }] of links.entries()) {
    if (view === shown) tabs.children[index].setAttribute("aria-current", "page");
    else tabs.children[index].removeAttribute("aria-current");
  }
  setState(tabs, shown);
}

/** Returns a function that says whether the present page is still shown. A dialog that loads something first must not open over another. */
export function rememberPage() {
  const heading = document.querySelector("main h1");
  return () => heading.isConnected;
}
