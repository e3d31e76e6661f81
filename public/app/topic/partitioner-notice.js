/** Says that a topic's producers disagree about the partitions of keys. The node reads records to find out, so it is asked only rarely. */
import { element } from "../dom.js";
import { RequestError, UnreachableError } from "../requests.js";
import { hasMixedPartitioners } from "./api.js";

const CHECK_INTERVAL_MS = 60_000;

/** Call `show` after each refresh of the topic. */
export function makePartitionerNotice(name, signal) {
  const node = element(
    "p",
    { class: "warning", role: "status", hidden: true },
    "Some keys are in the partitions that librdkafka chooses, and others in those of Java's and PicoMQ's clients. ",
    "A key that both write is in two partitions, and its records are not in order. Set ",
    element("code", {}, "partitioner=murmur2_random"),
    " in librdkafka's producers.",
  );
  let checkedAtMs = Number.NEGATIVE_INFINITY;
  const show = async () => {
    if (performance.now() - checkedAtMs < CHECK_INTERVAL_MS) return;
    checkedAtMs = performance.now();
    try {
      node.hidden = !(await hasMixedPartitioners(name, signal));
    } catch (error) {
      // The page's own refresh reports a topic that cannot be reached.
      if (!signal.aborted && !(error instanceof RequestError || error instanceof UnreachableError)) throw error;
    }
  };
  return { node, show };
}
