/**
 * A worker whose handler replies and then waits for the next job, turn after turn. It goes on after a timeout too.
 *
 * A job's `delivery` is what its worker knows: the `receipt`, the `records` unless it has not read them, the `offer`, and the reference
 * that it has `declined`. After the lease has ended, that is the job's `staleDelivery`.
 */
import { quiet } from "../../../../support/manual-clock.ts";
import { succeeded } from "../api.ts";
import { expectEqual, fail } from "../difference.ts";
import { LEASE_GRACE_MS } from "../set-ups.ts";
import { noteCancel, notePurge } from "./operator-steps.ts";
import { endDelivery, LAWS, openWaitOf, waitNameOf } from "./rules.ts";

export const WAIT_MS = 20_000;
/** The first version whose workers can take messages. */
const STEPS_VERSION = 3;
const SHORTEST_LEASE_MS = 1000;
const LISTEN_MS = 1000;
const PAUSE_MS = 250;
/** A worker asks this often for a message that the queue may still have to read. */
const REQUESTS_MAX = 4;
const FLOODED_REQUESTS_MAX = 100;
const IDLE_WAKES_MAX = 2;
/** A step of this length does not stay in the queue's state. */
const LARGE_LENGTH = 300_000;

function requestOf({ receipt, records, declined }, step = undefined) {
  return { receipt, from: records?.length ?? 0, step, declined };
}

function takeOf(delivery) {
  return requestOf(delivery, { type: "signal", name: openWaitOf(delivery).name, took: delivery.offer.ref });
}

function noteResponse({ model }, job, { step }, response) {
  const { delivery } = job;
  expectEqual("a worker keeps its lease", job.name, response.status, "running");
  const isListed = response.steps.some(({ type, name }) => type === step?.type && name === step.name);
  const value = step?.took === undefined ? {} : { value: delivery.offer.value };
  const stored = response.stored && !isListed ? [{ ...step, ...value, atMs: response.nowMs }] : [];
  const records = [...(delivery.records ?? []), ...stored, ...response.steps];
  expectEqual("a response says where the records end", job.name, response.next, records.length);
  Object.assign(delivery, { records, offer: response.offer });
  if (response.more) return;
  model.noteRecords(job, records);
  if (response.offer !== undefined) model.noteOffer(job, response.offer, delivery.declined);
}

async function exchange(session, job, record = undefined, step = {}) {
  const request = requestOf(job.delivery, record);
  const response = await session.call(step, "POST", `/messages/${job.ref}/steps`, request);
  noteResponse(session, job, request, response);
  if (response.more) await exchange(session, job);
  return response;
}

async function store(session, job, record, step = {}) {
  const isStored = () => job.delivery.records.some(({ type, name }) => type === record.type && name === record.name);
  while (!isStored()) {
    const before = job.delivery.records.length;
    await exchange(session, job, record, step);
    if (job.delivery.records.length === before) fail("a worker can store a record", `${record.name} of ${job.name}`);
  }
}

/** Runs the handler up to its first wait that has not ended. */
async function runHandler(session, job, step = {}) {
  const { delivery } = job;
  if (delivery.records === null) await exchange(session, job);
  for (let turn = 0; ; turn++) {
    const value = `reply ${turn} of ${job.name}`.padEnd(turn === 0 && session.setUp.hasLargeSteps ? LARGE_LENGTH : 0, ".");
    await store(session, job, { type: "step", name: `reply ${turn}`, value });
    await store(session, job, { type: "wait", name: waitNameOf(turn), ms: WAIT_MS, forNext: true, takesAny: session.setUp.takesAny }, step);
    if (openWaitOf(delivery)?.name === waitNameOf(turn)) return;
  }
}

async function listen(session, job) {
  const request = requestOf(job.delivery);
  const { responses } = await session.api.call("POST", "/steps", { requests: [{ ref: job.ref, ...request, waitMs: LISTEN_MS }] });
  if (responses[0].status === "alone") await exchange(session, job);
  else if (responses[0].status !== "open") noteResponse(session, job, request, responses[0]);
}

/** Declines an invalid offer. Returns whether there is another. */
function hasValidOffer({ delivery }) {
  if (delivery.offer?.value.isInvalid) Object.assign(delivery, { declined: delivery.offer.ref, offer: undefined });
  return delivery.offer !== undefined;
}

/** Returns whether the worker has an offer that it will take. */
async function awaitOffer(session, job, { listens }) {
  const { model } = session;
  for (let count = 0, takenCount = 0; ; count++) {
    await runHandler(session, job);
    if (hasValidOffer(job)) return true;
    // A message that the server has taken without an offer is progress too.
    if (model.messagesOf(job).length > takenCount) count = 0;
    takenCount = model.messagesOf(job).length;
    const message = model.isPaused(job) ? undefined : model.messageFor(job);
    if (count > 0 && message === undefined) return false;
    if (count === (session.isFlooded ? FLOODED_REQUESTS_MAX : REQUESTS_MAX))
      fail(LAWS.prompt, `${job.name} is not offered ${message.name}`);
    if (count > 0 && !listens) await session.pass(PAUSE_MS);
    await (listens ? listen(session, job) : exchange(session, job));
  }
}

/** Notes that the worker is about to take its offer, and returns that message. */
function noteAttempt({ model }, job) {
  const message = model.byRef(job.delivery.offer.ref);
  if (message.state === "waiting") message.mayBeTakenBy = job;
  return message;
}

async function settle(session, job, step, action, item) {
  await session.call(step, "POST", "/settle", { [action]: [item] });
  endDelivery(job);
}

/** A message that is first in its line has either been taken, or must run by itself. Returns whether it has been taken. */
async function findIfTaken({ api, model }, message) {
  const taker = message.mayBeTakenBy;
  const isTaken = taker !== undefined && (await api.call("GET", `/messages/${message.ref}`)).outcome === "taken";
  if (isTaken) model.noteTaken(message, taker);
  return isTaken;
}

async function noteDelivery(session, { ref, receipt, steps }) {
  const { model } = session;
  const job = model.byRef(ref);
  for (const earlier of model.line(job.key)) if (earlier.position < job.position) await findIfTaken(session, earlier);
  const wasAsleep = job.sleepsUntilMs > session.nowMs;
  model.noteDelivery(job);
  job.receipts.push(receipt);
  job.delivery = { receipt, records: null };
  if (steps !== undefined) noteResponse(session, job, {}, { status: "running", next: steps.steps.length, ...steps });
  if (wasAsleep && ++job.idleWakeCount > IDLE_WAKES_MAX) fail(LAWS.rest, job.name);
}

/** Any job that is first in its line may have got a lease, which then expires. */
async function loseReceive(session, step) {
  await session.attempt(step, "POST", "/receive", { max: 100, stepsVersion: STEPS_VERSION, leaseMs: SHORTEST_LEASE_MS });
  for (const job of session.model.jobs) job.idleWakeCount = 0;
  await untilExpired(session);
}

/** A node that is short of memory may unload the queue meanwhile, and each load prolongs the leases. So the queue is kept in use. */
async function untilExpired(session) {
  const { api, model } = session;
  const leasedCount = model.jobs.filter(({ state }) => state === "leased").length;
  for (const startMs = session.nowMs; (await api.call("GET", "")).leased > leasedCount; await session.pass(SHORTEST_LEASE_MS)) {
    if (session.nowMs - startMs > SHORTEST_LEASE_MS + 3 * LEASE_GRACE_MS) fail(LAWS.progress, "a lease does not expire");
  }
  // A queue stores the end of a lease only with its next write. Without one, a restart would bring the lease back for a few seconds.
  await api.call("PATCH", "", { labels: { written: String(session.nowMs) } });
}

const RIVALS = {
  cancel: {
    request: (message) => ["DELETE", `/messages/${message.ref}`],
    note: (session, message, body) => noteCancel(session, message, body),
  },
  cancelTaker: {
    request: (_message, job) => ["DELETE", `/messages/${job.ref}`],
    note: (session, _message, body, job) => noteCancel(session, job, body),
  },
  purge: { request: () => ["POST", "/purge"], note: (session) => notePurge(session) },
  release: {
    request: (_message, job) => ["POST", "/settle", { release: [job.delivery.receipt] }],
    note(_session, _message, _body, job) {
      endDelivery(job);
      job.state = "waiting";
    },
  },
};
export const RIVAL_NAMES = Object.keys(RIVALS);

const STEPS_OF_LEASED_JOBS = {
  begin: (session, job, step) => runHandler(session, job, step),

  /** Gets an offer if there is a message, but does not take it yet. With `listens`, the worker uses a listening request. */
  look: (session, job, step) => awaitOffer(session, job, step),

  /** Takes the offer, which may be out of date. With `losesResponse`, the worker does not get the response. With `repeats`, it then asks again. */
  async take(session, job, step) {
    if (!(await awaitOffer(session, job, step))) return;
    const isPossible =
      session.model.messageFor(job, Number.POSITIVE_INFINITY)?.ref === job.delivery.offer.ref && !session.model.isPaused(job);
    const request = takeOf(job.delivery);
    const message = noteAttempt(session, job);
    const path = `/messages/${job.ref}/steps`;
    let response = await session.attempt(step, "POST", path, request);
    if (response === null) session.count("take interrupted");
    if (step.losesResponse) response = null;
    if (response === null && step.repeats) response = await session.api.call("POST", path, request);
    if (response === null) return;
    noteResponse(session, job, request, response);
    if (message.takenBy === job) session.count("message taken");
    // New records are the only reason to refuse.
    else if (isPossible && response.steps.length === 0) fail(LAWS.prompt, `${job.name} could not take ${message.name}`);
  },

  /** One of the `RIVALS` begins so many `turns` of the event loop after the take, or before it if that is negative. */
  async race(session, job, { rival = "cancel", turns = 0 }) {
    if (!(await awaitOffer(session, job, {}))) return;
    const { model, coordinator } = session;
    const request = takeOf(job.delivery);
    const message = noteAttempt(session, job);
    const rivalRequest = RIVALS[rival].request(message, job);
    const after = async (count, ...parts) => {
      for (let turn = 0; turn < count; turn++) await quiet();
      return session.begin(...parts);
    };
    const racing = [after(-turns, "POST", `/messages/${job.ref}/steps`, request), after(turns, ...rivalRequest)];
    const [taking, rivalResponse] = await coordinator.finish(Promise.all(racing));
    const response = succeeded("a take", taking);
    // A new offer may be from before or after the rival's change.
    if (response.status === "running") noteResponse(session, job, request, { ...response, offer: undefined });
    else if (response.stored) model.noteTaken(message, job);
    session.count(response.stored ? "race won by a take" : "race lost by a take");
    const body = rivalResponse.status === 503 ? await session.api.call(...rivalRequest) : succeeded(rival, rivalResponse);
    await RIVALS[rival].note(session, message, body, job);
    // A purge that ends the taker may also end a message whose signal is being stored.
    if (rival === "purge" && message.takenBy === job) message.outcomes.push("purged");
  },

  /** Waits until the time is up, and asks to store that without looking for a message first. */
  async timeOut(session, job, step) {
    await runHandler(session, job);
    const { delivery } = job;
    const wait = openWaitOf(delivery);
    await session.pass(Math.max(1, wait.untilMs - session.nowMs + 1));
    for (let count = 0; count < (session.isFlooded ? FLOODED_REQUESTS_MAX : REQUESTS_MAX); count++) {
      await exchange(session, job, { type: "elapsed", name: wait.name }, count === 0 ? step : {});
      if (delivery.records.some(({ type, name }) => type === "elapsed" && name === wait.name)) {
        if (!job.timedOutByOperator?.includes(wait.name)) session.model.noteTimeout(job, wait);
        return;
      }
      if (openWaitOf(delivery) === undefined) return;
      if (hasValidOffer(job)) return session.count("timeout refused for a message");
      await session.pass(PAUSE_MS);
    }
    if (!session.model.isPaused(job)) fail(LAWS.ends, `${job.name} gets neither an offer nor its timeout`);
  },

  /** The worker does not ask again first, so a message may have come since its last request. */
  async sleep(session, job, step) {
    await runHandler(session, job);
    const isDeclining = job.delivery.offer?.value.isInvalid;
    if (hasValidOffer(job)) return;
    if (isDeclining) await exchange(session, job);
    const wait = openWaitOf(job.delivery);
    if (wait === undefined || wait.untilMs <= session.nowMs) return;
    const delayMs = wait.untilMs - session.nowMs;
    await settle(session, job, step, "snooze", { receipt: job.delivery.receipt, delayMs });
    Object.assign(job, { state: "waiting", sleepsUntilMs: session.nowMs + delayMs });
  },

  /** Takes every message that has come, and succeeds. */
  async converse(session, job) {
    while (await awaitOffer(session, job, {})) await STEPS_OF_LEASED_JOBS.take(session, job, {});
    await STEPS_OF_LEASED_JOBS.succeed(session, job, {});
  },

  /** Like the next three, it makes no request about the steps. */
  async succeed(session, job, step) {
    const { receipt } = job.delivery;
    job.result ??= `result of ${job.name}`;
    await session.api.call("POST", `/messages/${job.ref}/output`, { receipt, result: job.result });
    await settle(session, job, step, "ack", receipt);
    session.model.end(job, "succeeded");
  },

  async reject(session, job, step) {
    // Whether a dead child is redriven depends on its parent.
    if (job.kind === "child") return;
    await settle(session, job, step, "reject", { receipt: job.delivery.receipt, error: "rejected" });
    session.model.moveToEnd(job, "dead");
    job.hasDied = true;
  },

  async release(session, job, step) {
    await settle(session, job, step, "release", job.delivery.receipt);
    job.state = "waiting";
  },

  async expire(session, job) {
    await settle(session, job, {}, "extend", { receipt: job.delivery.receipt, leaseMs: SHORTEST_LEASE_MS });
    job.state = "waiting";
    await untilExpired(session);
  },
};

const ifLeased = (run) => (session, job, step) => (job?.state === "leased" ? run(session, job, step) : undefined);

export const WORKER_STEPS = {
  ...Object.fromEntries(Object.entries(STEPS_OF_LEASED_JOBS).map(([name, run]) => [name, ifLeased(run)])),

  /** Gets every job that can run. */
  async receive(session, _job, step) {
    const { api, model } = session;
    if (session.isFlooded) return;
    // The key of a job that was cancelled while it ran stays blocked until its worker settles.
    for (const job of model.jobs.filter(({ holdsKey }) => holdsKey)) {
      await api.call("POST", "/settle", { release: [job.staleDelivery.receipt] });
      job.holdsKey = false;
    }
    if (step.crashesIn !== undefined) await loseReceive(session, step);
    for (;;) {
      const expected = model.mustBeDelivered();
      const { messages } = await api.call("POST", "/receive", {
        max: 100,
        stepsVersion: STEPS_VERSION,
        waitMs: expected.length > 0 ? 1000 : 0,
      });
      for (const message of messages) await noteDelivery(session, message);
      if (messages.length > 0) continue;
      if (expected.length === 0) return;
      for (const job of expected) {
        if (await findIfTaken(session, job)) continue;
        fail(job.sleepsUntilMs > session.nowMs ? LAWS.prompt : LAWS.progress, `${job.name} was not delivered`);
      }
    }
  },

  /** A worker whose lease has ended takes the offer that it had, or else stores its timeout. */
  async lateRequest(session, job) {
    const delivery = job?.staleDelivery;
    if (!delivery?.records || openWaitOf(delivery) === undefined) return;
    const request = delivery.offer ? takeOf(delivery) : requestOf(delivery, { type: "elapsed", name: openWaitOf(delivery).name });
    const { status, stored, offer } = await session.api.call("POST", `/messages/${job.ref}/steps`, request);
    expectEqual("a worker without a lease takes nothing", job.name, { status, stored, offer }, { status: "stale", stored: false });
  },
};
