/** What else is lost with a stream's records, and what stays. A dialog cannot be confirmed until all its warnings are known. */
import { permissions } from "../auth/permissions.js";
import { holdDialogFor } from "../dialogs.js";
import { element, setText } from "../dom.js";
import { formatCount, formatNumberOf } from "../format.js";
import { describeGroup, listGroups } from "../group/api.js";
import { formatTotalLag } from "../group/lag.js";
import { mapLimited } from "../map-limited.js";
import { describeQueue, listQueues } from "../queue/api.js";
import { errorMessage, isDenied } from "../requests.js";
import { inspectStream } from "../streams-api.js";
import { listSubscriptions } from "../subscription/api.js";
import { describeFollowing, mayFollow } from "../subscription/stream-links.js";
import { readConfig, readWrittenFiles } from "../topic/api.js";

/**
 * Any node knows a queue's source. But only the queue knows where else it writes, and asking it loads it. The nodes keep this many loaded
 * for their metrics anyway.
 */
const QUEUES_MAX = 200;
/** Of the groups that read the stream, the most used ones are asked for their lag. */
const GROUPS_MAX = 200;
const SUBSCRIPTIONS_MAX = 200;
const NAMED_READERS_MAX = 5;
/** Whatever has not responded by then is reported as not checked, so that a node that hangs cannot hold a dialog for minutes. */
const CHECK_MS_MAX = 30_000;

/** For whatever removes some of the records: a trim, a shorter retention or compaction. */
export function trimWarnings(name, { isTopic }) {
  return [
    filesWarning(name, () => "Its table keeps every row, including those of the removed records."),
    !isTopic && forkWarning(name),
    queueWarning(name),
    groupWarning(name, "A group skips the records that are removed before it reads them."),
    subscriptionWarning(name),
  ];
}

export function deleteWarnings(name, { isTopic }) {
  return [
    filesWarning(name, (location) => `Its table leaves the catalog, but its files keep every row, in ${location}.`),
    exportWarning(name),
    !isTopic && forkWarning(name, "Its name stays taken until all forks are deleted."),
    queueWarning(name),
    groupWarning(name, "Groups stay, but their positions do not apply to a new stream or topic of this name."),
    subscriptionWarning(name),
  ];
}

function filesWarning(name, describeTable) {
  return makeWarning("whether it has files", async () => {
    const { tableLocation, plainLocation, nextWriteAtMs } = await readWrittenFiles(name);
    return [
      tableLocation !== null && describeTable(tableLocation),
      plainLocation !== null && `Its exported files keep every row, in ${plainLocation}.`,
      nextWriteAtMs !== null && "The export also goes on with the records that it has not written yet.",
    ];
  });
}

function forkWarning(name, ...further) {
  return makeWarning("whether it has forks", async () => {
    const inspection = await inspectStream(name, null);
    if (inspection?.hasHiddenForks) return ["It has forks that your token does not cover. Its forks keep the shared records.", ...further];
    const count = inspection?.forks.count ?? 0;
    if (count === 0) return [];
    const keeping = count === 1 ? "Its fork keeps" : `Its ${formatCount(count)} forks keep`;
    return [`${keeping} the shared records.`, ...further];
  });
}

function groupWarning(name, effect) {
  return makeWarning("whether a group reads it", async ({ signal }) => {
    const { items, next } = await listGroups({ stream: name, order: "use", limit: GROUPS_MAX });
    const results = await mapLimited(items, async (group) => {
      const [{ value, reason }] = await Promise.allSettled([describeGroup(group, signal, name)]);
      return reason === undefined ? { group, units: value?.units ?? [] } : null;
    });
    const checked = results.filter((result) => result !== null);
    const readers = checked.filter(({ units }) => units.length > 0);
    const unnamedCount = readers.length - NAMED_READERS_MAX;
    const isComplete = next === undefined && checked.length === items.length;
    return [
      ...readers
        .slice(0, NAMED_READERS_MAX)
        .map(({ group, units }) => `The group ${group} reads it, and its lag is ${formatTotalLag(units)}.`),
      unnamedCount > 0 && `It is also read by ${formatNumberOf(unnamedCount, "other group")}.`,
      readers.length > 0 && effect,
      !isComplete && `Only ${formatCount(checked.length)} of the groups could be checked.`,
      permissions.isLimited && "Groups that your token does not cover were not checked.",
    ];
  });
}

/** Names the subscriptions that have yet to handle some of the stream's records. */
function subscriptionWarning(name) {
  return makeWarning("whether a subscription follows it", async ({ signal }) => {
    const { items, next } = await listSubscriptions({ limit: SUBSCRIPTIONS_MAX });
    const candidates = items.filter((subscription) => mayFollow(subscription, name));
    const lags = await mapLimited(candidates, (subscription) => readLag(subscription, name, signal).catch(() => null));
    const behind = candidates.map((subscription, at) => ({ ...subscription, lag: lags[at] })).filter(({ lag }) => lag > 0);
    const unnamedCount = behind.length - NAMED_READERS_MAX;
    const describe = ({ root, id, lag }) =>
      `The subscription ${id}${root === "" ? "" : ` under ${root}`} follows it, and its lag here is ${formatCount(lag)}.`;
    return [
      ...behind.slice(0, NAMED_READERS_MAX).map(describe),
      unnamedCount > 0 && `It also has records for ${formatNumberOf(unnamedCount, "other subscription")}.`,
      behind.length > 0 && "A subscription never gets the records that are removed.",
      (next !== undefined || lags.includes(null)) && "Not all subscriptions could be checked.",
      permissions.isLimited && "Subscriptions that your token does not cover were not checked.",
    ];
  });
}

async function readLag(subscription, name, signal) {
  return (await describeFollowing(subscription, name, signal))?.lag ?? 0;
}

/** Names the queues whose jobs, dead letters or finished jobs are in the stream. */
function queueWarning(name) {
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

/** Asking all queues takes seconds, so those that the server knows to use the stream are asked and shown first. */
function warnOfQueues(name, sentencesFor) {
  return makeWarning("whether a queue uses it", async ({ signal, show }) => {
    const ask = async (queue) => {
      const [{ value, reason }] = await Promise.allSettled([describeQueue(queue, signal)]);
      if (reason !== undefined) return null;
      return value === null ? [] : sentencesFor(value);
    };
    // A queue's finished jobs are usually beside its source.
    const streams = [...new Set([name, name.replace(/(?<=.)\/finished$/, "")])];
    const [all, ...filtered] = await Promise.all([undefined, ...streams].map((stream) => listQueues({ stream, limit: QUEUES_MAX })));
    const likely = [...new Set(filtered.flatMap(({ items }) => items))];
    const likelyUses = await mapLimited(likely, ask);
    show(likelyUses.flat());
    const others = all.items.filter((queue) => !likely.includes(queue));
    const uses = [...likelyUses, ...(await mapLimited(others, ask))];
    const checked = uses.filter((use) => use !== null);
    const isComplete = all.next === undefined && checked.length === uses.length;
    return [
      ...checked.flat(),
      !isComplete && `Only ${formatCount(checked.length)} of the queues could be checked for jobs in it.`,
      permissions.isLimited && "Queues that your token does not cover were not checked.",
    ];
  });
}

function describeUse(name, description) {
  const { queue, source, deadLetters, finishedJobs, keptSinceMs, ready, leased, delayed, dead } = description;
  return [
    source === name &&
      `The queue ${queue} has ${formatNumberOf(ready + leased + delayed, "unfinished job")} here. A job is lost with its record, but the queue stays.`,
    source === name && keptSinceMs !== undefined && `The kept jobs of the queue ${queue} stay, with their bodies.`,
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
      error !== null && backfill !== undefined && "A backfill is failing, so the table may lack its new columns and types.",
    ];
  });
}

/** `loadSentences` receives `{ signal, show }`, and may show the sentences that it has so far. */
function makeWarning(subject, loadSentences) {
  const node = element("p", { class: "warning", role: "status", hidden: true });
  const show = (sentences) => {
    setText(node, sentences.filter(Boolean).join(" "));
    node.hidden = node.textContent === "";
  };
  const explain = (error) =>
    isDenied(error) ? `Your token may not check ${subject}.` : `Failed to check ${subject}: ${errorMessage(error)}`;
  const check = loadSentences({ signal: AbortSignal.timeout(CHECK_MS_MAX), show }).then(show, (error) => show([explain(error)]));
  void holdDialogFor(node, check);
  return node;
}
