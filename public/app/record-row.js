/** One row of a record list, which expands to show the key, headers and body. */
import { downloadLink } from "./auth/download-link.js";
import { element } from "./dom.js";
import { formatBytes, formatInstant, formatMoment } from "./format.js";
import { jsonNodes } from "./json-view.js";
import { decodingNote, formatBody, isTombstone, previewOf, sizeOf, truncateBody, withDecoded } from "./record-body.js";
import { streamHref } from "./routes.js";
import { streamPath } from "./streams-api.js";

/** The column headings above the rows. */
export function recordHeadings(offsetLabel = "Offset") {
  const labels = [offsetLabel, "Time", "Key", "Body", "Size"].map((label) => element("span", {}, label));
  return element("div", { class: "record-headings" }, labels);
}

/** With `truncate`, the row keeps only the start of a large body in memory. A record from a whole topic names its own segment. */
export function recordRow(record, { name, segment: selected = null, mode, isOpen = false, truncate = false }) {
  const segment = record.segment ?? selected;
  const size = record.payload?.size ?? sizeOf(record);
  const retained = truncate ? truncateBody(withDecoded(record)) : withDecoded(record);
  const body = element("div", { class: "record-body" });
  const row = element(
    "details",
    { class: "record", "data-offset": record.seq, "data-tombstone": isTombstone(record) && !record.payload },
    element(
      "summary",
      {},
      element("span", { class: "record-offset" }, record.segment === undefined ? String(record.seq) : `${record.segment}:${record.seq}`),
      element("time", { class: "record-time", title: formatInstant(record.timestamp) }, formatMoment(record.timestamp, Date.now())),
      element("span", { class: "record-key", title: "key" }, keyOf(retained) ?? ""),
      element("span", { class: "record-preview" }, record.payload ? `payload, ${record.payload.contentType}` : previewOf(retained)),
      element("span", { class: "record-size" }, formatBytes(size)),
    ),
    body,
  );
  row.showAs = (newMode) => {
    row.mode = newMode;
    if (row.open) fillBody(body, retained, { name, segment, mode: newMode, size });
  };
  row.mode = mode;
  row.record = retained;
  // Format the body only when the row is expanded, because most rows never are.
  row.addEventListener("toggle", () => row.showAs(row.mode));
  if (isOpen) {
    row.open = true;
    row.showAs(mode);
  }
  return row;
}

function fillBody(container, record, { name, segment, mode, size }) {
  const { text, note, isHex, isJson } = formatBody(record, mode);
  const href = record.payload ? `/pico${record.payload.url}` : streamPath(name, { segment, seq: record.seq, count: 1, format: "raw" });
  const fields = [
    record.segment === undefined ? null : ["Segment", element("a", { href: streamHref(name, { segment }) }, String(segment))],
    ["Offset", element("a", { href: streamHref(name, { segment, from: record.seq }) }, String(record.seq))],
    ["Time", formatInstant(record.timestamp)],
    record.event_time === undefined ? null : ["Event time", formatEventTime(record.event_time)],
    ["Size", formatBytes(size)],
    keyOf(record) === null ? null : ["Key", keyOf(record)],
    ...(record.headers ?? []).map((header) => [header.name, headerValue(header)]),
  ];
  container.replaceChildren(
    element(
      "dl",
      { class: "record-facts" },
      fields
        .filter((entry) => entry !== null)
        .map(([term, value]) => element("div", {}, element("dt", {}, term), element("dd", {}, value))),
    ),
    element(
      "pre",
      { class: `record-text${isHex ? " hex" : isJson ? " json" : ""}`, tabindex: "0", "aria-label": `Body of record ${record.seq}` },
      isJson ? jsonNodes(text) : text,
    ),
    element(
      "p",
      { class: "record-note" },
      [note, decodingNote(record)].map((sentence) => (sentence === null ? "" : `${sentence} `)).join(""),
      downloadLink({
        href,
        payloadUrl: record.payload?.url,
        fileName: record.payload?.fileName ?? `record-${record.seq}`,
        label: record.payload ? "Download the payload" : "Download",
      }),
    ),
  );
}

/** Unlike the node's own times, a sender's may be 1970 or earlier. */
function formatEventTime(ms) {
  return ms > 0 ? formatInstant(ms) : new Date(ms).toISOString();
}

export function keyOf(record) {
  if (typeof record.key === "string") return record.key;
  return typeof record.key_b64 === "string" ? `base64 ${record.key_b64}` : null;
}

function headerValue(header) {
  if (typeof header.value === "string") return header.value;
  return typeof header.value_b64 === "string" ? `base64 ${header.value_b64}` : "null";
}
