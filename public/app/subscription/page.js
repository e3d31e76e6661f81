/** The page for one subscription: its status, configuration and cursors, refreshed on each poll of the node feed. */
import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { confirmByName, openDialog, showToast } from "../dialogs.js";
import { element, field, renderWhenChanged, setText, textInput } from "../dom.js";
import { formatCount, formatDuration, formatInstant, formatNumberOf } from "../format.js";
import { definitionList, panel } from "../pages/details-view.js";
import { statTile } from "../pages/page-parts.js";
import { makeRefresher } from "../pages/refresher.js";
import { tablePanel } from "../pages/table-panel.js";
import { streamHref, subscriptionHref, subscriptionsHref } from "../routes.js";
import { deleteSubscription, describeSubscription, locate, setWebhookUrl } from "./api.js";

export const TYPE_NAMES = { webhook: "webhook", "pull-wake": "wake stream" };
const COLUMNS = ["Stream", "Position", "End offset", "Lag", "Linked by"];
const ROWS_MAX = 500;

export function statusTag({ status }) {
  return element("span", { class: "tag", "data-state": status === "active" ? "good" : "bad" }, status);
}

export function showSubscription(root, route, { feed, signal, navigate }) {
  const name = { root: route.root, id: route.id };
  /** The last description, or null. */
  let shown = null;
  const tags = element("p", { class: "tags" });
  const remove = element(
    "button",
    { type: "button", class: "danger-quiet", disabled: true, onclick: () => openDeleteDialog(name, shown, navigate) },
    "Delete",
  );
  const changeUrl = element(
    "button",
    { type: "button", hidden: true, onclick: () => openWebhookDialog(name, shown.webhook.url, reload) },
    "Change webhook",
  );
  restrict(remove, REQUESTS.deleteSubscription);
  restrict(changeUrl, REQUESTS.changeSubscription);
  const problem = element("p", { class: "form-problem", role: "alert" });
  const failure = element("p", { class: "warning", role: "status", hidden: true });
  const tiles = element("div", { class: "tiles small-tiles" });
  const facts = element("div");
  const body = element("tbody");
  const links = tablePanel("Linked streams", COLUMNS, body, "card-table");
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
    element("div", { class: "page-head with-action" }, title, element("div", { class: "acts" }, changeUrl, remove)),
    problem,
    present,
    missing,
  );

  const show = (subscription) => {
    present.hidden = subscription === null;
    missing.hidden = subscription !== null;
    remove.disabled = subscription === null;
    shown = subscription;
    changeUrl.hidden = !subscription?.webhook;
    renderWhenChanged(tags, [subscription?.status], () => (subscription === null ? [] : [statusTag(subscription)]));
    if (subscription === null) return;
    const { links: listed, linkCount, pendingCount, lag, last_error: error, next_attempt_at: nextAttempt, ...config } = subscription;
    failure.hidden = error === null;
    setText(failure, error === null ? "" : `Failing: ${error}. The next attempt is due ${formatInstant(Date.parse(nextAttempt))}.`);
    tiles.replaceChildren(
      statTile("Total lag", formatCount(lag)),
      statTile("Streams", formatCount(linkCount)),
      statTile("With new records", formatCount(pendingCount)),
    );
    renderWhenChanged(facts, config, () => [definitionList(properties(name, config))]);
    const rows = listed.toSorted(compareLinks);
    renderWhenChanged(body, rows, () => rows.map(linkRow));
    links.showEmpty(linkCount === 0 ? "No stream that it follows exists yet." : null);
    omitted.hidden = rows.length < ROWS_MAX || linkCount <= rows.length;
    setText(omitted, `and ${formatNumberOf(linkCount - rows.length, "more stream")} with no greater lag`);
  };

  const { refresh, reload } = makeRefresher({ read: () => describeSubscription(name, ROWS_MAX, signal), show, problem, signal });
  feed.listen(() => {
    if (feed.link === "live") void refresh();
  }, signal);
  void refresh();
  return { title: `Subscription ${name.id}` };
}

/** The links with a lag come first. Otherwise by name, so that rows stay in place while their lag changes. */
function compareLinks(left, right) {
  if (Math.sign(left.lag) !== Math.sign(right.lag)) return right.lag - left.lag;
  if (left.name === right.name) return Number(left.segment) - Number(right.segment);
  return left.name < right.name ? -1 : 1;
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
    [link.position, link.tail, link.lag].map((value, at) =>
      element("td", { class: "number", "data-label": COLUMNS[at + 1] }, formatCount(value)),
    ),
    element("td", { "data-label": COLUMNS.at(-1) }, link.type === "glob" ? "pattern" : "name"),
  );
}

function openWebhookDialog(name, currentUrl, onChanged) {
  const url = textInput("");
  url.value = currentUrl;
  openDialog({
    title: "Change the webhook",
    subject: subscriptionHref(name),
    content: [
      field(
        "Webhook URL",
        url,
        "The subscription keeps its place in each stream. A wake that has not been delivered goes to the new URL at once",
      ),
    ],
    submitLabel: "Save",
    isReady: ({ isChanged }) => isChanged(url) && url.value.trim() !== "",
    submit: async () => {
      await setWebhookUrl(name, url.value.trim());
      showToast(`Changed the webhook of ${name.id}`);
      void onChanged();
    },
  });
}

function openDeleteDialog(name, { linkCount, lag }, navigate) {
  confirmByName({
    title: "Delete this subscription",
    name: name.id,
    noun: "subscription",
    consequence:
      `This permanently deletes the subscription and its place in ${formatNumberOf(linkCount, "stream")}. ` +
      `No worker is woken again${lag === 0 ? "" : `, not even for the ${formatNumberOf(lag, "record")} that it has yet to handle`}. ` +
      "The records stay, unless a queue has kept them only for this subscription.",
    submitLabel: "Delete permanently",
    submit: async () => {
      await deleteSubscription(name);
      showToast(`Deleted ${name.id}`);
      navigate(subscriptionsHref());
    },
  });
}
