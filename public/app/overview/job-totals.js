/** The overview's tiles with the jobs of all queues. They are hidden while the cluster has no queue. */
import { element } from "../dom.js";
import { formatCount, formatNumberOf, NO_VALUE } from "../format.js";
import { makeTiles } from "./tiles.js";

const TILES = [
  ["Ready jobs", (jobs) => ({ value: countOf(jobs, "ready"), note: scopeOf(jobs) })],
  ["Leased jobs", (jobs) => ({ value: countOf(jobs, "leased"), note: "with a worker" })],
  ["Delayed jobs", (jobs) => ({ value: countOf(jobs, "delayed"), note: "asleep or not yet due" })],
  [
    "Dead letters",
    (jobs) => ({
      value: countOf(jobs, "dead"),
      note:
        jobs.sampledCount < jobs.queueCount ? scopeOf(jobs) : `${scopeOf(jobs)}; ${formatNumberOf(jobs.succeeded, "other job")} succeeded`,
      state: jobs.dead > 0 ? "warn" : "quiet",
    }),
  ],
];

export function makeJobTotals() {
  const tiles = makeTiles(TILES);
  const node = element("section", { class: "tiles", "aria-label": "Jobs", hidden: true }, tiles.nodes);
  const show = (jobs) => {
    node.hidden = jobs === undefined || jobs.queueCount === 0;
    if (!node.hidden) tiles.show(jobs);
  };
  return { node, show };
}

function countOf(jobs, state) {
  return jobs.sampledCount === 0 ? NO_VALUE : formatCount(jobs[state]);
}

function scopeOf({ queueCount, sampledCount }) {
  const queues = formatNumberOf(queueCount, "queue");
  return sampledCount < queueCount ? `in ${formatCount(sampledCount)} of ${queues}` : `in ${queues}`;
}
