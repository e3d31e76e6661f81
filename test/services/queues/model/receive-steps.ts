/** The steps that receive jobs: at a queue's own route, through SQS, and at the route that several queues share. */
import { succeeded } from "./api.ts";
import { waitsForDeadParent } from "./calls/dead-parents.ts";
import { expectEqual, fail } from "./difference.ts";
import { LEASE_GRACE_MS } from "./set-ups.ts";

/** The shared route may pass over a job for a moment after it has become ready. */
const MOMENT_MS = 600;

/** A job that names a cancelled parent waits this long for a call that lists it. */
const LATE_CALL_MS = 30_000;
/** By session, the ended parents for which that time has passed. */
const awaitedParents = new WeakMap();

/** The sessions in which a receive may have found a child that waits for a dead parent. */
const sessionsWithWaitingChildren = new WeakSet();

/** Lets the node learn what has become of the parents of the children that wait. */
export async function waitForLateCalls(session) {
  const queues = [...session.world.queues.values()];
  if (sessionsWithWaitingChildren.delete(session)) await session.node.jump(MOMENT_MS);
  if (queues.some((queue) => queue.unfinished.some((job) => waitsForDeadParent(queue, job)))) sessionsWithWaitingChildren.add(session);
  const running = new Set(queues.flatMap(({ unfinished }) => unfinished.map(({ ref }) => ref)));
  const dead = new Set(queues.flatMap((queue) => queue.inState("dead").map(({ ref }) => ref)));
  const awaited = awaitedParents.get(session) ?? new Set();
  const named = queues.flatMap(({ unfinished }) => unfinished.flatMap(({ origin }) => origin.headers["pico-parent"] ?? []));
  const ended = named.filter((ref) => !running.has(ref) && !dead.has(ref) && !awaited.has(ref));
  if (ended.length === 0) return;
  awaitedParents.set(session, new Set([...awaited, ...ended]));
  // In several jumps, so that a cleanup that a crash has delayed gets its upkeeps.
  for (let part = 0; part < 3; part++) await session.node.jump(LATE_CALL_MS / 3 + MOMENT_MS);
}

export const RECEIVE_STEPS = {
  /** `via` is "sqs" or "shared". */
  async receive(session, { api, queue }, { max = 10, leaseMs, via, requestId }) {
    if (via === "shared") await session.node.jump(MOMENT_MS);
    await waitForLateCalls(session);
    await avoidEndsOfKeyLocks(session, [queue]);
    const { deliverable } = queue;
    const bodies = deliverable.map(({ origin }) => origin.body);
    // SQS has no references, so the body must tell which job it is.
    const isSqs = via === "sqs" && new Set(bodies).size === bodies.length;
    const receiveNatively = async () => {
      const request = { max, leaseMs, requestId };
      const response = via === "shared" ? receiveShared(session, [queue], request) : api.call("POST", "/receive", request);
      return (await response).messages.map((message) => ({ ...deliveryOf(queue, message), requestId }));
    };
    const receiveThroughSqs = async () => {
      const timeout = leaseMs === undefined ? {} : { VisibilityTimeout: leaseMs / 1000 };
      const { Messages = [] } = await api.sqs("ReceiveMessage", { MaxNumberOfMessages: max, AttributeNames: ["All"], ...timeout });
      return Messages.map(({ Body, ReceiptHandle, Attributes }) => ({
        job: findDeliverable(queue, ({ origin }) => origin.body === Body),
        handle: ReceiptHandle,
        attempt: Number(Attributes.ApproximateReceiveCount),
      }));
    };
    const deliveries = await session.send(isSqs ? receiveThroughSqs : receiveNatively, async () => {
      // The jobs of a lost response are leased, but their receipts are unknown.
      const leased = (await api.list("leased")).map(({ ref }) => ref);
      for (const job of deliverable) if (leased.includes(job.ref)) queue.deliver(job, isSqs ? {} : { requestId }, leaseMs);
    });
    if (deliveries === null) return;
    if (!mayDeliverFewer(queue)) {
      expectEqual("a job that waits is delivered", queue.name, deliveries.length, Math.min(max, queue.deliverableCount));
    }
    for (const delivery of deliveries) {
      deliver(session, queue, delivery, leaseMs);
      // As in SQS, the receive count of a dead letter includes the receives in its first queue.
      if (!isSqs || queue.name !== "letters") checkAttempt(delivery);
    }
  },

  /** Names the request of the job's latest delivery as lost, or with `stale`, that of its first. `via` may be "shared". */
  async giveBack(session, { api, queue, job }, { stale, via }) {
    const { requestId } = job.deliveries.at(stale ? 0 : -1) ?? {};
    if (requestId === undefined) return;
    const lostRequests = [requestId];
    await session.send(() =>
      via === "shared" ? receiveShared(session, [queue], { max: 0, lostRequests }) : api.call("POST", "/settle", { lostRequests }),
    );
    queue.giveBack(requestId);
  },

  /** One request for all queues. With `running`, the worker is fair, and has that many jobs of the first queues. */
  async receiveFromAll(session, _subjects, { max = 10, running: someRunning }) {
    const queues = [...session.world.queues.values()];
    const running = someRunning && queues.map((_queue, index) => someRunning[index] ?? 0);
    await session.readWhatDependsOnReading();
    await session.node.jump(MOMENT_MS);
    await waitForLateCalls(session);
    await avoidEndsOfKeyLocks(session, queues);
    const { messages } = await receiveShared(session, queues, { max, running });
    const byQueue = queues.map(({ name }) => messages.filter(({ queue }) => queue === name));
    if (!queues.some(mayDeliverFewer)) {
      const shares = byQueue.map(({ length }) => length);
      expectEqual(
        "each slot goes to the queue that is next",
        queues.map(({ name }) => name).join(),
        shares,
        sharesOf(queues, max, running),
      );
    }
    for (const [index, queue] of queues.entries()) {
      for (const delivery of byQueue[index].map((message) => deliveryOf(queue, message))) {
        deliver(session, queue, delivery);
        checkAttempt(delivery);
      }
    }
  },
};

/** Returns the body of the response. */
export async function receiveShared({ node }, queues, request) {
  const response = await node.request("POST", "/_sys/receive", { queues: queues.map(({ name }) => name), ...request });
  const body = succeeded("POST /_sys/receive", response);
  expectEqual("a queue that can be reached takes its settlements", "the failed receipts", body.failed, []);
  return body;
}

/** A slot goes to the first queue that has a job left. For a fair worker, it goes to the first of those with the fewest running jobs. */
function sharesOf(queues, max, running) {
  const shares = queues.map(() => 0);
  const loadOf = (index) => (running === undefined ? 0 : running[index] + shares[index]);
  for (let slot = 0; slot < max; slot++) {
    const open = [...queues.keys()].filter((index) => shares[index] < queues[index].deliverableCount);
    const [next] = open.sort((left, right) => loadOf(left) - loadOf(right));
    if (next !== undefined) shares[next] += 1;
  }
  return shares;
}

/** The moment at which a request arrives must not decide whether a key is still locked. */
async function avoidEndsOfKeyLocks({ node, world }, queues) {
  const endsAboutNow = ({ untilMs }) => Math.abs(untilMs - world.nowMs) < LEASE_GRACE_MS;
  while (queues.some(({ keyLocks }) => keyLocks.values().some(endsAboutNow))) await node.jump(LEASE_GRACE_MS);
}

/** A suspect is delivered alone, and its release may or may not have counted against the rate. */
function mayDeliverFewer(queue) {
  return queue.isRateInDoubt || queue.deliverable.some(({ isCrashSuspect }) => isCrashSuspect);
}

function findDeliverable(queue, isIt) {
  return queue.deliverable.find(isIt) ?? fail("only jobs that wait are delivered", `"${queue.name}" delivered another`);
}

function deliveryOf(queue, { ref, receipt, attempt, body }) {
  const job = findDeliverable(queue, (each) => each.ref === ref);
  expectEqual("a job keeps its body", job.name, body, job.origin.body);
  return { job, receipt, attempt };
}

function deliver(session, queue, delivery, leaseMs = undefined) {
  const { job } = delivery;
  if (job.state !== "waiting") fail("only jobs that wait are delivered", `${job.name} came twice`);
  if (!queue.deliverable.includes(job)) fail("a receive keeps to the limits", `"${queue.name}" delivered ${job.name}`);
  if (session.setUp.fair !== undefined) queue.turns.checkChoice(job);
  queue.deliver(job, delivery, leaseMs);
}

function checkAttempt({ job, attempt }) {
  expectEqual("a delivery's attempt", job.name, attempt, job.attempts);
}
