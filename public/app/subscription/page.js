/** The page for one subscription: its status, configuration and cursors, refreshed on each poll of the node feed. */
import { confirmByName, showToast } from "../dialogs.js";
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatCount, formatDuration, formatInstant, formatNumberOf } from "../format.js";
import { definitionList, panel } from "../pages/details-view.js";
import { statTile } from "../pages/page-parts.js";
import { tablePanel } from "../pages/table-panel.js";
import { errorMessage } from "../requests.js";
import { streamHref, subscriptionsHref } from "../routes.js";
import { deleteSubscription, describeSubscription, locate } from "./api.js";

export const TYPE_NAMES = { webhook: "webhook", "pull-wake": "wake stream" };
const ROWS_MAX = 500;

export function statusTag({ status }) {
  return element("span", { class: "tag", "data-state": status === "active" ? "good" : "bad" }, status);
}

export function showSubscription(root, route, { feed, signal, navigate }) {
  const name = { root: route.root, id: route.id };
  const tags = element("p", { class: "tags" });
  const remove = element(
    "button",
    { type: "button", class: "danger-quiet", disabled: true, onclick: () => openDeleteDialog(name, navigate) },
    "Delete",
  );
  const problem = element("p", { class: "form-problem", role: "alert" });
  const failure = element("p", { class: "warning", role: "status", hidden: true });
  const tiles = element("div", { class: "tiles small-tiles" });
  const facts = element("div");
  const body = element("tbody");
  const links = tablePanel("Linked streams", ["Stream", "Position", "Tail", "Lag", "Linked by"], body);
  const omitted = element("p", { class: "empty-line", hidden: true });
  links.node.append(omitted);
  const present = element("div", { class: "panel-column", hidden: true }, failure, tiles, panel("Configuration", facts), links.node);
  const missing = element(
    "div",
    { class: "panel empty", hidden: true },
    element("h2", {}, "Subscription not found"),
    element("a", { href: subscriptionsHref() }, "All subscriptions"),
  );
  const crumbs = element("nav", { class: "crumbs", "aria-label": "Path" }, element("a", { href: subscriptionsHref() }, "Subscriptions"));
  const title = element("div", { class: "stream-title" }, crumbs, element("h1", { tabindex: "-1", class: "mono" }, name.id), tags);
  root.append(
    element("div", { class: "page-head with-action" }, title, element("div", { class: "acts" }, remove)),
    problem,
    present,
    missing,
  );

  const show = (subscription) => {
    present.hidden = subscription === null;
    missing.hidden = subscription !== null;
    remove.disabled = subscription === null;
    renderWhenChanged(tags, [subscription?.status], () => (subscription === null ? [] : [statusTag(subscription)]));
    if (subscription === null) return;
    const { links: all, lag, last_error: error, next_attempt_at: nextAttempt, ...config } = subscription;
    failure.hidden = error === null;
    setText(failure, error === null ? "" : `Failing: ${error}. The next attempt is due ${formatInstant(Date.parse(nextAttempt))}.`);
    tiles.replaceChildren(
      statTile("Total lag", formatCount(lag)),
      statTile("Streams", formatCount(all.length)),
      statTile("With new records", formatCount(all.filter((link) => link.lag > 0).length)),
    );
    renderWhenChanged(facts, config, () => [definitionList(properties(name, config))]);
    const kept = new Set(all.toSorted((left, right) => right.lag - left.lag).slice(0, ROWS_MAX));
    const shown = all.filter((link) => kept.has(link));
    renderWhenChanged(body, shown, () => shown.map(linkRow));
    links.showEmpty(all.length === 0 ? "No stream that it follows exists yet." : null);
    omitted.hidden = shown.length === all.length;
    setText(omitted, `and ${formatNumberOf(all.length - shown.length, "more stream")} with no greater lag`);
  };

  let isLoading = false;
  const refresh = async () => {
    if (isLoading || document.hidden) return;
    isLoading = true;
    const [{ status, value, reason }] = await Promise.allSettled([describeSubscription(name, signal)]);
    isLoading = false;
    if (signal.aborted) return;
    setText(problem, status === "fulfilled" ? "" : errorMessage(reason));
    if (status === "fulfilled") show(value);
  };
  feed.listen(() => {
    if (feed.link === "live") void refresh();
  }, signal);
  void refresh();
  return { title: `Subscription ${name.id}` };
}

function properties({ root }, { pattern, webhook, wake_stream: wakeStream, lease_ttl_ms: leaseMs, created_at: created, description }) {
  const mono = (text) => element("span", { class: "mono" }, text);
  return [
    description !== null && ["Description", description],
    root !== "" && ["Root", mono(root)],
    pattern !== null && ["Pattern", mono(`${root}/${pattern}`)],
    webhook === null ? ["Wake stream", streamLink(locate(root, wakeStream))] : ["Webhook", mono(webhook.url)],
    ["Lease", formatDuration(leaseMs)],
    ["Created", formatInstant(Date.parse(created))],
  ].filter((row) => row !== false);
}

function streamLink({ name, segment, label }) {
  return element("a", { class: "stream-name mono", href: streamHref(name, { segment }) }, label);
}

function linkRow(link) {
  return element(
    "tr",
    {},
    element("th", { scope: "row", class: "wrap" }, streamLink(link)),
    [link.position, link.tail, link.lag].map((value) => element("td", { class: "number" }, formatCount(value))),
    element("td", {}, link.type === "glob" ? "pattern" : "name"),
  );
}

function openDeleteDialog(name, navigate) {
  confirmByName({
    title: "Delete this subscription",
    name: name.id,
    noun: "subscription",
    consequence: "The subscription and its cursors are permanently deleted, and no more wakes are sent. The records stay.",
    submitLabel: "Delete permanently",
    submit: async () => {
      await deleteSubscription(name);
      showToast(`Deleted ${name.id}`);
      navigate(subscriptionsHref());
    },
  });
}
