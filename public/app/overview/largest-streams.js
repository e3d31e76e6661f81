/** The overview's table of the streams that take the most space. Measuring costs store requests, so it waits for a click. */
import { element, setText } from "../dom.js";
import { formatBytes, formatClock, formatCount, NO_VALUE } from "../format.js";
import { tablePanel } from "../pages/table-panel.js";
import { errorMessage, sendForJson } from "../requests.js";
import { groupHref, queueHref, streamHref } from "../routes.js";

/** Longer than the node takes before it responds with what it has. */
const TIMEOUT_MS = 60_000;
const TAGS = { topic: "topic", internal: "internal", deleted: "deleted, kept for its forks", files: "exported files without a stream" };

/** These begin the names of the hidden streams that hold the state of a group and of a queue. */
const GROUP_PREFIX = "group ";
const QUEUE_PREFIX = "queue ";

export function makeLargestStreams(signal) {
  const body = element("tbody");
  const panel = tablePanel("Largest streams", ["Stream", "Size", "Records", "Payloads", "Files"], body, "busiest-table");
  const button = element("button", { type: "button" }, "Measure");
  const summary = element("p", { class: "subline", role: "status" });
  panel.node.append(element("div", { class: "panel-action" }, button, summary));
  panel.showEmpty("Measure to see which streams and topics take the most space.");

  button.addEventListener("click", async () => {
    button.disabled = true;
    setText(summary, "Measuring…");
    try {
      const { value } = await sendForJson("/admin/space", { signal, timeoutMs: TIMEOUT_MS });
      body.replaceChildren(...value.items.map(row));
      panel.showEmpty(value.count === 0 ? "There are no streams." : null);
      setText(summary, summaryOf(value));
    } catch (error) {
      setText(summary, errorMessage(error));
    }
    button.disabled = false;
  });
  return panel.node;
}

function summaryOf({ items, count, totalBytes, complete }) {
  const total = `About ${formatBytes(totalBytes)} in total at ${formatClock(Date.now())}; ${items.length} of ${formatCount(count)} listed.`;
  return complete ? total : `${total} The store failed or took too long, so sizes may be too low.`;
}

/** A client's stream begins with a slash. Of the hidden ones, only a group's and a queue's have a page. */
function hrefOf(name) {
  if (name.startsWith(GROUP_PREFIX)) return groupHref(name.slice(GROUP_PREFIX.length));
  if (name.startsWith(QUEUE_PREFIX)) return queueHref(name.slice(QUEUE_PREFIX.length));
  return name.startsWith("/") ? streamHref(name) : null;
}

function row({ name, kind, resultsOf, bytes, recordBytes, payloadBytes, fileBytes }) {
  const href = kind === "deleted" ? null : hrefOf(name);
  const tag = kind in TAGS ? [" ", element("span", { class: "tag" }, TAGS[kind])] : [];
  const remedy = `Results of the queue ${resultsOf}. Free them with pico queue discard-results.`;
  const note = resultsOf === undefined ? [] : element("p", { class: "subline" }, remedy);
  return element(
    "tr",
    {},
    element("th", { scope: "row", class: "mono wrap" }, href === null ? name : element("a", { href }, name), tag, note),
    [bytes, recordBytes, payloadBytes, fileBytes].map((size) =>
      element("td", { class: "number" }, size === 0 ? NO_VALUE : formatBytes(size)),
    ),
  );
}
