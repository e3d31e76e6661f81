/** What the docs say about the dead jobs that a redrive of many letters skips. */

const OPERATIONS = ["step", "sleep", "wait", "call"];
const ENDS_OF_WAITS = ["signal", "elapsed"];

/** A job whose id a newer one has taken counts as abandoned. A child that several parents have sent is abandoned if none of them wants it. */
export function isAbandoned(queue, job) {
  if (job.state === "dead" && queue.ids.isTakenOver(job)) return true;
  const { headers } = job.origin;
  if (headers["pico-parent"] === undefined || "pico-dead-queue" in headers) return false;
  const first = queue.steps.firstOf(job);
  const senders = [first, ...queue.jobs.filter(({ duplicateOf }) => duplicateOf === first)];
  const parentRefs = senders.flatMap(({ origin }) => origin.headers["pico-parent"] ?? []);
  return ![...queue.world.queues.values()].some((parentQueue) =>
    parentQueue.jobs.some((parent) => parentRefs.includes(parent.ref) && wants(parentQueue, parent, queue, first)),
  );
}

/** Whether the job may have gone on without a child that has given it no result. */
export function hasAbandonedCall(queue, job) {
  return callsWithoutAllResults(queue.steps.recordsOf(job), false).some(({ isOver }) => isOver);
}

function wants(parentQueue, parent, queue, child) {
  // A duplicate has never run, so only a forged header names it as a parent.
  const job = parentQueue.isDeleted || parent.end === "duplicate" ? null : parentQueue.steps.ownerOf(parent);
  if (job === null || isAbandoned(parentQueue, job)) return false;
  const calls = callsWithoutAllResults(parentQueue.steps.recordsOf(parent), job.state === "leased");
  const ofQueue = calls.filter((call) => call.queue === queue.name);
  const listing = ofQueue.findLast(({ ends }) => ends.has(child.ref));
  if (listing !== undefined) return !listing.isOver;
  // The child's call may be still to come, or list a duplicate of it.
  return ofQueue.length === 0 || ofQueue.some(({ isOver }) => !isOver);
}

/** Each call's `ends` has the children that may yet give a result, as "dead" or "open" by their references. */
function callsWithoutAllResults(records, isRunning) {
  const names = new Set(records.filter(({ type }) => type === "call").map(({ name }) => callOf(name)));
  return [...names].map((name) => describeCall(records, name, isRunning)).filter(({ ends }) => ends.size > 0);
}

function describeCall(records, name, isRunning) {
  const lists = records.filter((record) => record.type === "call" && callOf(record.name) === name);
  const whole = lists.find((list) => list.name === name);
  const ends = new Map();
  for (const record of records) {
    if (record === whole) ends.clear();
    if (lists.includes(record)) for (const ref of record.value.refs) ends.set(ref, "open");
    const ref = record.type === "ended" ? lists.find((list) => list.name === record.name)?.value.refs[record.value.index] : undefined;
    if (ref !== undefined && record.value.end.type !== "dead") ends.delete(ref);
    else if (ends.has(ref)) ends.set(ref, "dead");
  }
  const firstEnds = records.filter((record) => record.type === "ended" && record.name === name);
  const hasOutcome = firstEnds.length === whole?.value.refs.length;
  const isFinal = hasOutcome && hasOperationAfter(records, [firstEnds.at(-1), ...lists.filter(isRound)]);
  const isBeforeOutcome = (record) => !hasOutcome || records.indexOf(record) < records.indexOf(firstEnds.at(-1));
  const wake = records.slice(records.indexOf(whole ?? lists[0])).find((record) => endsWait(records, record));
  const hasLostRace = wake !== undefined && (isBeforeOutcome(wake) || hasOperationAfter(records, [wake]));
  const mayActNow = isRunning && hasOutcome && ends.values().every((end) => end === "dead");
  return { queue: lists[0].value.queue, ends, isOver: isFinal || hasLostRace || mayActNow };
}

/** Whether the handler has stored anything new after all of `earlier`. */
function hasOperationAfter(records, earlier) {
  const from = Math.max(...earlier.map((record) => records.indexOf(record))) + 1;
  return records.slice(from).some((record) => OPERATIONS.includes(record.type) && !isRound(record));
}

/** A signal may come before its wait, which then ends as it starts. */
function endsWait(records, record) {
  const start = records.findIndex(({ name, ms }) => name === record.name && ms !== undefined);
  const end = records.findIndex(({ name, type }) => name === record.name && ENDS_OF_WAITS.includes(type));
  return start >= 0 && end >= 0 && records[Math.max(start, end)] === record;
}

function isRound({ type, name }) {
  return type === "call" && name.includes("(redriven");
}

/** The name that the handler has given, also for a partial call or a later round. */
function callOf(name) {
  return name.replace(/ \(.*\)$/, "");
}
