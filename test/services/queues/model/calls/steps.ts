/** The step with which a worker calls child jobs, and the checks that follow every step once there is a call. */
import { expectEqual, fail } from "../difference.ts";
import { readSteps } from "../job-steps.ts";
import { areStepsDropped } from "../outputs/dropped-steps.ts";
import { UPKEEP_MS } from "../set-ups.ts";
import { cancelIfOwn, hasBeenRedriven, isOwnChild, runningJobOf } from "./rules.ts";

/** Time for the messages between two queues, if none is lost. */
const POKE_MS = 300;
/** After a crash, each generation of a family may need one upkeep to be loaded, and one to act. */
const UPKEEPS_UNTIL_FOLLOWED = 8;

export const CALL_STEPS = {
  /** `children` are the names of jobs that have been sent to the queue `to`, by this parent or by anybody else. */
  async call(session, { api, queue, job }, { name, to = "jobs", children = [], stale }) {
    const { node, world } = session;
    const delivery = job.deliveries.at(stale ? -2 : -1) ?? {};
    const childQueue = world.queues.get(to);
    const jobs = childQueue?.jobs.filter((each) => children.includes(each.name) && each.hasOutput) ?? [];
    if (delivery.receipt === undefined || jobs.length === 0 || queue.hasOldCopies || childQueue.hasOldCopies) return;
    const first = queue.steps.firstOf(job);
    // A worker begins a later round only for children that have died.
    const hasDied = (child) => world.calls.parentOf(first)?.children.findLast((each) => each.job === child)?.storedEnd?.type === "dead";
    if (name.includes("(redriven") && !jobs.every(hasDied)) return;
    const from = queue.steps.recordsOf(first).length;
    const step = { type: "call", name, value: { queue: to, refs: jobs.map(({ ref }) => ref) } };
    const request = { receipt: delivery.receipt, from, step: { ...step, value: { ...step.value, parent: first.ref } } };
    const response = await session.send(() => api.call("POST", `/messages/${job.ref}/steps`, request));
    const { status, stored } = queue.steps.exchange(job, delivery, from, step);
    if (response !== null) expectEqual("whether a call is stored", job.name, [response.status, response.stored], [status, stored]);
    if (stored) world.calls.add(queue, first, node.stepStreamOf(queue.name, first.ref), { name, childQueue, jobs });
    if (queue.steps.ownerOf(first) !== null) return;
    // The parent has ended during its sends. Its end has already decided about the children that have been redriven.
    for (const child of jobs) if (!hasBeenRedriven(childQueue, child)) cancelIfOwn(first, childQueue, child);
    await followCalls(session);
    for (const child of jobs) await checkChild(session, first, { queue: childQueue, job: child });
  },
};

/**
 * Lets time pass until the node has stored the ends of children, and has cancelled the children of parents that have ended. That must
 * happen even if nobody uses the queues. So this watches the stored steps, and makes its requests only afterwards.
 */
export async function followCalls(session) {
  const { node, world } = session;
  const { calls } = world;
  calls.update();
  for (const name of calls.queuesWithTakeovers) await session.api(name).call("GET", "");
  calls.queuesWithTakeovers.clear();
  for (let round = 0; round <= UPKEEPS_UNTIL_FOLLOWED && (await isNodeBehind(session)); round++) {
    if (round > 0) await node.jump(UPKEEP_MS);
    await node.jump(POKE_MS);
    await world.observe();
  }
  for (const parent of calls.parents) await checkEnds(session, parent);
  for (const { first, children } of calls.endedParents.splice(0)) {
    for (const child of children) await checkChild(session, first, child);
  }
}

/** A queue deletes the steps of a parent only after it has cancelled the children. */
async function isNodeBehind({ node, world: { calls } }) {
  for (const { stream, records, overdueChildren } of calls.parents) {
    if (overdueChildren.length > 0 && (await node.countSteps(stream)) < records.length + overdueChildren.length) return true;
  }
  if (calls.endedParents.length === 0) return false;
  const stored = await node.storedSteps();
  return calls.endedParents.some(({ stream }) => stored.includes(stream) && !areStepsDropped(stream));
}

async function checkEnds(session, parent) {
  const { queue, first, records } = parent;
  if ((await session.node.countSteps(parent.stream)) > records.length) {
    const stored = await readSteps(session.api(queue.name), first);
    expectEqual("a child's result never changes", first.name, stored.slice(0, records.length), records);
    for (const record of stored.slice(records.length)) parent.addEnd(record);
  }
  for (const { job } of parent.overdueChildren) {
    fail("a parent never waits for a child that has ended", `${first.name} waits for ${job.name}, which is ${job.end ?? job.state}`);
  }
}

async function checkChild(session, parent, { queue, job: child }) {
  if (queue.isDeleted) return;
  const job = runningJobOf(queue, child);
  const { state } = await session.api(queue.name).call("GET", `/messages/${job.ref}`);
  const law = isOwnChild(parent, child) ? "a parent's end cancels its unfinished children" : "a parent cancels only its own children";
  expectEqual(law, `${job.name}, called by ${parent.name}`, state, queue.stateOf(job));
}

/** `found` is the job's lookup. */
export function checkFamily(queue, job, found) {
  if (queue.stateOf(job) === "done") return;
  const first = queue.steps.firstOf(job);
  const parent = queue.world.calls.parentOf(first);
  expectEqual("the counts of a job's children", job.name, found.children, parent?.counts);
  if (!job.record.isRemoved && queue.name !== "letters") {
    expectEqual("a job's parent", job.name, found.parent, first.origin.headers["pico-parent"]);
  }
  if (parent === undefined || !queue.isSnoozed(job) || job.recordWithKnownWaits !== job.record) return;
  // A lookup shows the name that the handler has given, also for a partial call or a later round.
  const open = parent.openChildren.map(({ call }) => call.replace(/ \(.*\)$/, ""));
  expectEqual("the call that a job waits for", job.name, found.call, open.includes(found.call) ? found.call : open[0]);
}
