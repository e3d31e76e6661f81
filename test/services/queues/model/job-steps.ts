/** The steps of a sequence that concern a job's own steps and signals, and the checks of those. */
import { expectEqual, fail } from "./difference.ts";
import { isKept, lastCopyOf } from "./finished/kept.ts";
import { VERY_LONG_MS } from "./set-ups.ts";

/** A queue deletes steps at its upkeep. Before that, a dead-letter queue may have to trim a letter at its own. */
const UPKEEPS_UNTIL_DELETED = 3;

export const JOB_STEPS = {
  /** A worker stores a record, or only reads if there is no `type`. With `isBehind`, it has not seen the job's last record. */
  async exchange(session, { api, queue, job }, { type, name, value, isBehind, stale }) {
    const delivery = job.deliveries.at(stale ? -2 : -1) ?? {};
    if (delivery.receipt === undefined || queue.hasOldCopies) return;
    const first = queue.steps.firstOf(job);
    const count = queue.steps.recordsOf(first).length;
    const from = type === undefined ? 0 : Math.max(0, count - (isBehind ? 1 : 0));
    const members = { step: { value }, wait: { ms: VERY_LONG_MS }, sleep: { ms: VERY_LONG_MS } }[type];
    const step = type === undefined ? undefined : { type, name, ...members };
    const response = await session.send(() => api.call("POST", `/messages/${first.ref}/steps`, { receipt: delivery.receipt, from, step }));
    const expected = queue.steps.exchange(job, delivery, from, step);
    if (response === null) return;
    expectEqual("no step starts after a cancel or a lost lease", job.name, response.status, expected.status);
    expectEqual("whether a step is stored", job.name, response.stored, expected.stored);
    expectEqual("a stored value never changes", job.name, withoutAdditions(response.steps), expected.steps);
  },

  async signal(session, { api, queue, job }, { name, value }) {
    if (queue.hasOldCopies) return;
    const response = await session.send(() => api.call("POST", `/messages/${job.ref}/signals`, { name, value }));
    const isAccepted = queue.steps.signal(job, name, value);
    if (response !== null) expectEqual("no signal is lost", job.name, response.accepted, isAccepted);
  },
};

export async function readSteps(api, job) {
  const { steps } = await api.call("GET", `/messages/${job.ref}/steps`);
  return withoutAdditions(steps);
}

export async function checkSteps(api, queue, job) {
  if (queue.hasOldCopies) return;
  const law = `the steps of a ${job.end ?? job.state} job`;
  const found = await readSteps(api, job);
  const ended = lastCopyOf(queue, job.end === "duplicate" ? job.duplicateOf : job);
  const kept = queue.steps.ownerOf(job) === null ? isKept(queue, ended) : "no";
  // The link from a duplicate to its original can be forgotten once that has ended.
  const mayLackSteps = kept === "maybe" || job.end === "duplicate";
  const isShownAsKept = kept !== "no" && (found.length > 0 || !mayLackSteps);
  expectEqual(
    law,
    `${job.name} in "${queue.name}"`,
    found,
    isShownAsKept ? queue.steps.storedRecordsOf(ended) : queue.steps.recordsOf(job),
  );
}

/** `found` is the job's lookup. A queue learns what a job waits for from its worker's requests. */
export function checkWait(queue, job, found) {
  expectEqual("whether a job shows as snoozed", job.name, found.snoozed === true, queue.isSnoozed(job));
  if (!queue.isSnoozed(job) || job.recordWithKnownWaits !== job.record) return;
  const open = queue.steps.openWaitsOf(job);
  const wait = open.findLast(({ type }) => type === "wait") ?? open.at(-1);
  expectEqual("what a job waits for", job.name, [found.wait?.type, found.wait?.name], [wait?.type, wait?.name]);
  const namesOf = (waits) => waits.map(({ name }) => name);
  expectEqual("all that a job waits for", job.name, namesOf(found.waits ?? []), namesOf(open));
}

/** Lets the queues do their upkeep. No steps may be left then but those of jobs that can still run, and none of those may be gone. */
export async function checkStoredSteps(session) {
  const { node, world } = session;
  if ((await node.storedSteps()).length === 0) return;
  for (let round = 0; round < UPKEEPS_UNTIL_DELETED; round++) {
    for (const queue of world.queues.values()) await session.api(queue.name).call("GET", "");
    await session.run({ do: "idle" });
  }
  const kept = [...world.queues.values()].flatMap(({ name, steps }) =>
    steps.firstsWithSteps.map(({ ref }) => node.stepStreamOf(name, ref)),
  );
  const left = (await node.storedSteps()).filter((name) => !kept.includes(name));
  if (left.length > 0) fail("steps go when their job can no longer run", left.join(", "));
  for (const queue of world.queues.values()) {
    for (const job of queue.jobs) await checkSteps(session.api(queue.name), queue, job);
  }
}

/** The server adds a time to each record, and the id of the children's queue to a call. */
function withoutAdditions(steps) {
  return steps.map(({ atMs: _atMs, ...step }) =>
    step.type === "call" ? { ...step, value: { queue: step.value.queue, refs: step.value.refs } } : step,
  );
}
