/** Tells the reader of a query that it misses the newest records, says when they are due, and offers to write them now. */
import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { element, setText } from "../dom.js";
import { formatMoment } from "../format.js";
import { nodeNowMs } from "../node-clock.js";
import { errorMessage } from "../requests.js";
import { flushFiles } from "../topic/api.js";
import { formatOffsetsAsRecords } from "./record-counts.js";

/** Returns `{ node, show(config, written) }`. `refresh` reads both again, and shows them. */
export function makeNextWrite(stream, refresh) {
  const text = element("span", { role: "status" });
  const problem = element("p", { class: "form-problem", role: "alert" });
  const onclick = async () => {
    flush.disabled = true;
    setText(problem, "");
    await flushFiles(stream.name).catch((error) => setText(problem, `Failed to flush: ${errorMessage(error)}`));
    await refresh();
    flush.disabled = false;
  };
  const flush = restrict(element("button", { type: "button", onclick }, "Flush now"), REQUESTS.flushFiles);
  const show = (config, { nextWriteAtMs }) => {
    setText(text, describeWait(config, nextWriteAtMs, stream));
    flush.hidden = config.filesStatus.lagRecords === 0;
    if (flush.hidden) setText(problem, "");
  };
  return { node: element("div", {}, element("p", { class: "next-write" }, text, flush), problem), show };
}

function describeWait({ files, filesStatus: { lagRecords, error } }, nextWriteAtMs, stream) {
  const place = files === "iceberg" ? "the table" : "a file";
  if (lagRecords === 0) return `No record is waiting to be written to ${place}.`;
  if (lagRecords === null) return `Some records may not be in ${place} yet.`;
  const missing = `A query misses ${formatOffsetsAsRecords(lagRecords, stream)} that ${lagRecords === 1 ? "is" : "are"} not in ${place} yet.`;
  if (error !== null || nextWriteAtMs === null) return missing;
  const nowMs = nodeNowMs();
  return `${missing} The next write is due ${nextWriteAtMs <= nowMs ? "now" : `at ${formatMoment(nextWriteAtMs, nowMs)}`}.`;
}
