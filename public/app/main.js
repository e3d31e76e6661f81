/** The dashboard's entry point: routing, the status bar, the theme and global keyboard shortcuts. */

import { showLogin } from "./auth/login-page.js";
import { hrefInPlaceOfOverview, maySee } from "./auth/navigation.js";
import { loadRefusalsOf, subjectOf } from "./auth/page-subject.js";
import { permissions } from "./auth/permissions.js";
import { session } from "./auth/session.js";
import { wireSignIn } from "./auth/sign-in.js";
import { showTokens } from "./auth/tokens-page.js";
import { showStreams } from "./catalog/page.js";
import { repaintCharts } from "./charts.js";
import { dismissDialogs } from "./dialogs.js";
import { element } from "./dom.js";
import { showGroups } from "./group/list-page.js";
import { showGroup } from "./group/page.js";
import { NodeFeed } from "./node-feed.js";
import { showOverview } from "./overview/page.js";
import { showStreamOrTopic } from "./pages/stream-or-topic.js";
import { showUnknown } from "./pages/unknown.js";
import { showWaiting } from "./pages/waiting.js";
import { showQueues } from "./queue/list-page.js";
import { showQueue } from "./queue/page.js";
import { parseRoute, streamsHref } from "./routes.js";
import { wireStatusBar } from "./status-bar.js";
import { showSubscriptions } from "./subscription/list-page.js";
import { showSubscription } from "./subscription/page.js";
import { wireThemeToggle } from "./theme.js";

const PAGES = {
  overview: showOverview,
  streams: showStreams,
  stream: showStreamOrTopic,
  queues: showQueues,
  queue: showQueue,
  groups: showGroups,
  group: showGroup,
  subscriptions: showSubscriptions,
  subscription: showSubscription,
  tokens: showTokens,
  login: showLogin,
  waiting: showWaiting,
  unknown: showUnknown,
};
/** The list that a page belongs to in the navigation. */
const LISTS = { stream: "streams", queue: "queues", group: "groups", subscription: "subscriptions" };

const main = document.getElementById("main");
const feed = new NodeFeed();
/** The current page: `{ key, abort, update }`. */
let current = null;
let isFirst = true;

wireSignIn();
wireThemeToggle(document.getElementById("theme-toggle"), repaintCharts);
session.addEventListener("change", () => {
  feed.forget();
  showRoute();
  feed.refresh();
});
wireStatusBar(feed);
feed.listen(() => {
  if (current?.key === "waiting" || isWaiting()) showRoute();
}, new AbortController().signal);
feed.start();
window.addEventListener("popstate", showRoute);
window.addEventListener("hashchange", showRoute);
document.addEventListener("keydown", focusSearchOnSlash);
// The skip link's target is not a route, so do not navigate to it.
document.querySelector(".skip-link").addEventListener("click", (event) => {
  event.preventDefault();
  main.focus();
});
showRoute();

/** Navigates within the dashboard. `state` is stored in the history entry. */
function navigate(href, { replace = false, state = null } = {}) {
  if (replace) history.replaceState(state, "", href);
  else history.pushState(state, "", href);
  showRoute();
}

/** A page decides what to offer when it is built, so it waits for the token's permissions. */
function isWaiting() {
  return session.token !== null && !permissions.areKnown;
}

function currentRoute() {
  if (session.isLocked) return { page: "login" };
  if (isWaiting()) return { page: "waiting" };
  const route = parseRoute(location.hash);
  const subject = session.token === null ? null : subjectOf(route);
  if (subject === null) permissions.forgetSubject();
  else if (!permissions.isAbout(subject)) {
    // If this fails, the next poll of the feed repeats it.
    void loadRefusalsOf(subject, showRoute);
    return { page: "waiting" };
  }
  const otherHref = route.page === "overview" ? hrefInPlaceOfOverview() : null;
  if (otherHref === null) return route;
  history.replaceState(null, "", otherHref);
  return parseRoute(otherHref);
}

function showRoute() {
  const route = currentRoute();
  const key = route.name === undefined ? route.page : `${route.page} ${route.segment ?? ""} ${route.name}`;
  markNavigation(route);
  if (current?.key === key) {
    current.update(route);
    return;
  }
  current?.abort.abort();
  dismissDialogs();
  const abort = new AbortController();
  const root = element("div", { class: "page" });
  main.replaceChildren(root);
  const { title, update = () => {} } = PAGES[route.page](root, route, { feed, signal: abort.signal, navigate });
  current = { key, abort, update };
  document.title = title === "" ? "PicoMQ" : `${title} · PicoMQ`;
  window.scrollTo(0, 0);
  // Focus the heading so that screen readers announce the new page. On first load, leave the focus to the browser.
  if (!isFirst) root.querySelector("h1")?.focus({ preventScroll: true });
  root.querySelector("[data-autofocus]")?.focus();
  isFirst &&= route.page === "waiting";
}

function markNavigation({ page }) {
  for (const link of document.querySelectorAll(".main-nav a")) {
    const isHere = link.dataset.page === (LISTS[page] ?? page);
    link.hidden = !isHere && !maySee(link.dataset.page);
    if (isHere) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
}

/** `/` focuses the search of the list that is shown, or else of the stream list, unless the user is typing. */
function focusSearchOnSlash(event) {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.altKey) return;
  if (document.querySelector("dialog[open]") !== null) return;
  if (event.target instanceof Element && event.target.closest("input:not([type=radio],[type=checkbox]), textarea, select") !== null) return;
  event.preventDefault();
  if (document.getElementById("search") === null) navigate(streamsHref());
  const search = document.getElementById("search");
  search?.focus();
  search?.select();
}
