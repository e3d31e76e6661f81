/** The rows of the stream list: folders, streams and topics. */
import { element } from "../dom.js";
import { formatAge, formatBytes, formatCount, formatInstant, formatNumberOf, formatRecordCount, formatTtl } from "../format.js";
import { streamHref, streamsHref } from "../routes.js";

export const COLUMNS = [
  { key: "name", label: "Name", isText: true, value: ({ name }) => name },
  { key: "records", label: "Records", value: ({ records }) => records },
  { key: "size", label: "Size", value: ({ bytes }) => bytes },
  { key: "written", label: "Last write", value: ({ lastWriteAtMs }) => lastWriteAtMs },
  { key: "type", label: "Content type", isText: true, value: ({ contentType }) => contentType },
  { label: "Expiry" },
  { label: "State" },
];
/** The node stops counting a folder's names here. */
const FOLDER_COUNT_MAX = 1000;

export function catalogRow(item, search, nowMs) {
  return item.kind === "folder" ? folderRow(item) : streamRow(item, search, nowMs);
}

function folderContents(count, hasOutputs) {
  const streams = count >= FOLDER_COUNT_MAX ? `${formatCount(count)}+ streams` : formatNumberOf(count, "stream");
  if (!hasOutputs) return streams;
  return count === 0 ? "outputs of jobs" : `${streams}, and outputs of jobs`;
}

function folderRow({ name, count, hasOutputs }) {
  return element(
    "tr",
    {},
    element("th", { scope: "row" }, element("a", { class: "folder-name mono", href: streamsHref({ prefix: name }) }, name)),
    element("td", { colspan: COLUMNS.length - 1, "data-cell": "folder" }, folderContents(count, hasOutputs)),
  );
}

function streamRow(item, search, nowMs) {
  const { name, contentType, closed, ttlSeconds, expiresAtMs } = item;
  const fixedExpiry = expiresAtMs === null ? null : `until ${formatInstant(expiresAtMs)}`;
  const expiry = ttlSeconds === null ? fixedExpiry : `${formatTtl(ttlSeconds)} after last use`;
  const link = element("a", { class: "stream-name mono", href: streamHref(name) }, highlight(name, search));
  const state = element("span", { class: "tag", "data-state": closed ? "quiet" : "good" }, closed ? "closed" : "open");
  return element(
    "tr",
    {},
    element("th", { scope: "row" }, link, topicTag(item)),
    tailCells(item, nowMs),
    element("td", { class: "mono", "data-cell": "type" }, contentType),
    element("td", { "data-cell": expiry === null ? "absent" : "lifetime" }, expiry ?? "never"),
    element("td", { "data-cell": "state" }, state),
  );
}

function tailCells({ records, compacted, bytes = null, lastWriteAtMs }, nowMs) {
  if (records === null) {
    const title = "The stream's node or the object store did not respond in time";
    return [0, 1, 2].map(() => element("td", { "data-cell": "absent", title }, "unknown"));
  }
  return [
    element(
      "td",
      { class: "number", "data-cell": "records", "data-unit": records === 1 ? "record" : "records" },
      formatRecordCount(records, compacted),
    ),
    bytes === null
      ? element("td", { "data-cell": "absent" }, "unknown")
      : element("td", { class: "number", "data-cell": "size" }, formatBytes(bytes)),
    lastWriteAtMs === null
      ? element("td", { "data-cell": "absent" }, bytes === null && records > 0 ? "unknown" : "never")
      : element("td", { class: "number", "data-cell": "written", title: formatInstant(lastWriteAtMs) }, formatAge(nowMs - lastWriteAtMs)),
  ];
}

function topicTag({ kind, partitions }) {
  if (kind === "stream") return null;
  return element("span", { class: "tag", "data-state": "topic" }, formatNumberOf(partitions, kind === "elastic" ? "segment" : "partition"));
}

function highlight(name, search) {
  const lower = name.toLowerCase();
  // A few letters are longer in lower case, which would shift the match.
  const at = search === "" || lower.length !== name.length ? -1 : lower.indexOf(search.toLowerCase());
  if (at < 0) return name;
  return [name.slice(0, at), element("mark", {}, name.slice(at, at + search.length)), name.slice(at + search.length)];
}
