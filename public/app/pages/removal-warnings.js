/** Warnings of what else is lost with a stream's records. Each appears once it is known, and none holds up its dialog. */
import { element, setText } from "../dom.js";
import { formatCount, formatNumberOf } from "../format.js";
import { mapLimited } from "../map-limited.js";
import { describeQueue, listQueues } from "../queue/api.js";
import { errorMessage, isDenied } from "../requests.js";
import { readConfig } from "../topic/api.js";

/** Only a queue knows its streams, and asking it loads it. The nodes keep this many loaded for their metrics anyway. */
const QUEUES_MAX = 200;
const NAMESAKES_MAX = 10;

/** Names the queues whose jobs, dead letters or finished jobs are in the stream. */
export function queueWarning(name) {
  return warnOfQueues(name, (description) => describeUse(name, description));
}

/** For a purge or a delete of a queue that trims its source. That may be where another queue keeps its dead letters or finished jobs. */
export function feedingQueueWarning({ source }) {
  return warnOfQueues(source, ({ queue, deadLetters, finishedJobs, dead }) => [
    deadLetters === source &&
      `These jobs are the dead letters of the queue ${queue}, which has ${formatCount(dead)}. It loses those that are removed here.`,
    finishedJobs === source && `These jobs are the finished jobs of the queue ${queue}. It loses those that are removed here.`,
  ]);
}

/** Names the queues that need to append to the stream. */
export function closingWarning(name) {
  return warnOfQueues(name, ({ queue, source, deadLetters, finishedJobs }) => [
    source === name && `No job can be sent to the queue ${queue} anymore.`,
    deadLetters === name && `The queue ${queue} writes its dead letters here, and will stall until it gets another stream for them.`,
    finishedJobs === name && `The queue ${queue} writes its finished jobs here, and will stall until it gets another stream for them.`,
  ]);
}

function warnOfQueues(name, sentencesFor) {
  return makeWarning("whether a queue uses it", async () => {
    const first = await listQueues({ limit: QUEUES_MAX });
    const isPartial = first.next !== undefined;
    const namesakes = isPartial
      ? (await listQueues({ prefix: name.slice(1).replace(/\/(?:dead|finished)$/, ""), limit: NAMESAKES_MAX })).items
      : [];
    const names = [...new Set([...namesakes, ...first.items])];
    const uses = await mapLimited(names, async (queue) => {
      const [{ value, reason }] = await Promise.allSettled([describeQueue(queue)]);
      if (reason !== undefined) return null;
      return value === null ? [] : sentencesFor(value);
    });
    const checked = uses.filter((use) => use !== null);
    const isComplete = !isPartial && checked.length === names.length;
    return [...checked.flat(), !isComplete && `Only ${formatCount(checked.length)} of the queues could be checked for jobs in it.`];
  });
}

function describeUse(name, description) {
  const { queue, source, deadLetters, finishedJobs, ready, leased, delayed, dead } = description;
  return [
    source === name &&
      `The queue ${queue} has ${formatNumberOf(ready + leased + delayed, "unfinished job")} here. A job is lost with its record.`,
    deadLetters === name && `The queue ${queue} keeps ${formatNumberOf(dead, "dead letter")} here, and its redriven jobs.`,
    finishedJobs === name && `The queue ${queue} keeps its finished jobs here.`,
  ];
}

/** Says what a delete leaves undone in the stream's files or table, as `pico delete` does. */
export function exportWarning(name) {
  return makeWarning("its export", async () => {
    const { error = null, lagRecords, backfill } = (await readConfig(name)).filesStatus ?? {};
    return [
      error !== null && lagRecords !== 0 && `The export is failing, so the last records will be in no file: ${error}.`,
      backfill !== undefined && "A backfill is unfinished, so new columns may stay null in some rows of the table.",
    ];
  });
}

function makeWarning(subject, loadSentences) {
  const node = element("p", { class: "warning", role: "status", hidden: true });
  const show = (sentences) => {
    setText(node, sentences.filter(Boolean).join(" "));
    node.hidden = node.textContent === "";
  };
  loadSentences().then(show, (error) => show(isDenied(error) ? [] : [`Failed to check ${subject}: ${errorMessage(error)}`]));
  return node;
}
