/**
 * What each step does to the node and to the model. A step is plain data, such as `{ do: "ack", queue: "jobs", job: "a" }`, so that a
 * sequence can be printed, shortened and run again. A step whose job or queue does not exist does nothing.
 *
 * `session.send` returns null if the node crashed before it responded. It has then repeated the request, as a client would.
 */

import { Intake } from "../../../../src/services/queues/core/intake/intake.ts";
import { patchMethod } from "../../../simulation/variants/patch-method.ts";
import { succeeded } from "./api.ts";
import { isAbandoned } from "./calls/abandoned.ts";
import { CALL_STEPS, followCalls } from "./calls/steps.ts";
import { checkCounts, checkEverything, checkList, checkLookup, checkPage, checkWaiter } from "./checks.ts";
import { expectEqual } from "./difference.ts";
import { FAIR_STEPS } from "./fair/steps.ts";
import { FINISHED_STEPS } from "./finished/steps.ts";
import { GROUP_STEPS } from "./groups/steps.ts";
import { checkIdOf } from "./id-rules.ts";
import { checkStoredSteps, JOB_STEPS } from "./job-steps.ts";
import { RECEIVE_STEPS, receiveShared, waitForLateCalls } from "./receive-steps.ts";
import { createQueue, HOUR_MS, LEASE_GRACE_MS, UPKEEP_MS } from "./set-ups.ts";
import { SLEEPER_STEPS } from "./sleepers/steps.ts";

/** One pause is shorter than a minute, and two are longer. */
const PAUSE_MS = 40_000;
const LEASE_LEFT_MS = PAUSE_MS / 2;
/** After this many hours, every lease, delay and retention has run out. */
const HOURS_UNTIL_QUIET = 5;
/** Longer than the day for which a job's output stays after its last use. */
const WEEKEND_MS = 48 * HOUR_MS;
/** Longer than the week for which a queue waits for a consumer group. */
const HOLIDAY_MS = 4 * WEEKEND_MS;
/** A stream without an owner expires in two rounds of the node's background work. */
const EXPIRY_ROUND_MS = 1100;

export const STEPS = {
  /**
   * `parent` is the name of the job, in "jobs" or "children", whose reference goes into the header `pico-parent`. A `priority` that is a
   * text goes into its header unchecked.
   */
  async send(session, { api, queue }, { name, via, header, parent, ageMs, losesResponse, ...options }) {
    const { node, world } = session;
    const headers = header === undefined ? [] : [{ name: header[0], value: header[1] }];
    for (const { jobs, steps } of ["jobs", "children"].flatMap((each) => world.queues.get(each) ?? [])) {
      const job = jobs.find((each) => each.name === parent);
      if (job !== undefined) headers.push({ name: "pico-parent", value: steps.firstOf(job).ref });
    }
    const { key, delayMs, unique, attemptsMax, output } = options;
    const id = ageMs === undefined ? options.id : undefined;
    // A child that waits for a late call gives its id to that of another parent.
    if (parent !== undefined && id !== undefined && queue.unfinished.some((job) => job.id === id)) await waitForLateCalls(session);
    // The outbox sends a row of this age in the same way.
    if (ageMs !== undefined) {
      headers.push({ name: "pico-message-id", value: options.id }, { name: "pico-created-at", value: String(world.nowMs - ageMs) });
    }
    const priority = queue.settings.fair && typeof options.priority === "number" ? options.priority : undefined;
    if (priority === undefined) headers.push(...priorityHeaders(options.priority));
    const post = () => api.call("POST", "/messages", { body: name, headers, key, delayMs, id, unique, attemptsMax, priority, output });
    world.expectRecord(queue.settings.source, name);
    const request = via === "sqs" ? () => api.sqs("SendMessage", { MessageBody: name }) : post;
    const repeatUnlessStored = async () => {
      await world.observe();
      if (world.expected.length > 0) await request();
    };
    if (via === "client") await session.senders.send(name, { key, delayMs, id, unique, attemptsMax, output }, losesResponse);
    else await session.send(request, repeatUnlessStored);
    // A job that is sent less than a second before the first delivery of its name may run too.
    if (unique !== undefined) await node.jump(1100);
  },

  resend: ({ senders }) => senders.resend(),

  ack: settling("ack", (receipt) => receipt),
  release: settling("release", (receipt) => receipt),
  reject: settling("reject", (receipt) => ({ receipt, error: "rejected" })),
  retry: settling("retry", (receipt, delayMs) => ({ receipt, delayMs, error: "failed" })),
  snooze: settling("snooze", (receipt, delayMs) => ({ receipt, delayMs })),
  extend: settling("extend", (receipt, leaseMs) => ({ receipt, leaseMs })),
  checkLease: settling("check", (receipt) => receipt),

  report: reporting(() => ({ progress: [50] })),
  result: reporting((job, delivery) => ({ result: resultOf(job, delivery) })),

  /** Sends the result with a receive. The queue may decline it, and the later steps then show whether anything has changed. */
  async finish(session, { api, queue, job }, step) {
    const delivery = deliveryOf(job, step);
    const { receipt } = delivery;
    if (!job.hasOutput || receipt === undefined) return;
    const result = resultOf(job, delivery);
    const outputPath = `/messages/${job.ref}/output`;
    const results = [{ receipt, ref: job.ref, json: JSON.stringify(result) }];
    const reportAndAcknowledge = async () => {
      const { status } = await api.call("POST", outputPath, { receipt, result });
      if (status === "finished") await api.call("POST", "/settle", { ack: [receipt] });
    };
    const response = await session.send(() => receiveShared(session, [queue], { max: 0, results }), reportAndAcknowledge);
    if (response?.finished.length === 0) return;
    const isStored = queue.report(job, delivery, result) === "finished";
    const isAcknowledged = isStored && queue.settle(job, delivery, "ack");
    if (response !== null) expectEqual("only the latest delivery can finish a job", job.name, isAcknowledged, true);
    if (!isAcknowledged) return;
    const { end } = await api.call("GET", outputPath);
    expectEqual("a job that is acknowledged with its result has that result", job.name, end, { type: "result", value: job.result });
  },

  ...CALL_STEPS,
  ...FAIR_STEPS,
  ...FINISHED_STEPS,
  ...GROUP_STEPS,
  ...JOB_STEPS,
  ...RECEIVE_STEPS,
  ...SLEEPER_STEPS,
  checkStoredSteps,

  async follow(session, { api, job }) {
    if (!job.hasOutput) return;
    const open = async () => {
      job.followedAt = (await api.call("PUT", `/messages/${job.ref}/output`)).stream;
    };
    await session.send(open);
    // That has created the stream again, if it had expired.
    const followed = job.original ?? job;
    followed.isFollowedAgain = true;
  },

  /** With `endsLeaseSoon`, a running job has only a little of its lease left. */
  async cancel(session, { api, queue, job: named }, { endsLeaseSoon }) {
    const job = queue.movedCopyOf(named) ?? named;
    const { ref } = queue.hasOldCopies ? job : named;
    if (endsLeaseSoon && job.state === "leased" && job.delivery.receipt !== undefined) {
      await api.call("POST", "/settle", { extend: [{ receipt: job.delivery.receipt, leaseMs: LEASE_LEFT_MS }] });
      queue.settle(job, job.delivery, "extend", LEASE_LEFT_MS);
    }
    const response = await session.send(() => api.call("DELETE", `/messages/${ref}`));
    const state = job.hasResult ? "done" : queue.stateOf(job);
    if (response !== null) expectEqual("the response to a cancel", job.name, response.previousState, state);
    queue.cancel(job);
    queue.ids.noteCancelByUser(job);
  },

  async runNow(session, { api, queue, job: named }) {
    const job = queue.movedCopyOf(named) ?? named;
    const { ref } = queue.hasOldCopies ? job : named;
    const rival = queue.stateOf(job) === "dead" ? queue.ids.rivalOf(job) : undefined;
    if (rival !== undefined) {
      const { status, body } = await api.node.request("POST", `/_sys/queues/${queue.name}/messages/${ref}/retry`);
      const outcome = [status, body.message?.includes(rival.ref)];
      expectEqual("a retry is rejected while another unfinished job has the id, and names that job", job.name, outcome, [409, true]);
      return;
    }
    const response = await session.send(() => api.call("POST", `/messages/${ref}/retry`));
    if (response !== null) expectEqual("the response to a retry", job.name, response.previousState, queue.stateOf(job));
    queue.runNow(job);
  },

  async redrive(session, { api, queue }) {
    const response = await session.send(() => api.call("POST", "/redrive"));
    const counts = queue.redrive();
    if (response !== null) expectEqual("the response to a redrive", queue.name, { skipped: 0, ...response }, counts);
  },

  async purge(session, { api, queue }, { via }) {
    const response = await session.send(() => (via === "sqs" ? api.sqs("PurgeQueue") : api.call("POST", "/purge")));
    const count = queue.purge();
    if (response !== null && via !== "sqs") expectEqual("the response to a purge", queue.name, response.purged, count);
  },

  /** The queue does not look ahead, so it treats the jobs that it has not read yet like those in a deep backlog. */
  async purgeUnread(session, subjects) {
    // A redriven job that is purged unread gets no outcome.
    if (subjects.queue.unfinished.some(({ record, origin }) => record !== origin)) return;
    await session.readWhatDependsOnReading();
    const restore = patchMethod(Intake.prototype, "lookAhead", () => async () => {});
    await STEPS.purge(session, subjects, {}).finally(restore);
  },

  async purgeDead(session, { api, queue }) {
    const response = await session.send(() => api.call("POST", "/purge", { dead: true }));
    const count = queue.purgeDead();
    if (response !== null) expectEqual("the response to a purge of dead letters", queue.name, response.purged, count);
  },

  /** Trims the stream that holds a job's message or letter, up to and including that record. */
  async trim(session, { job }) {
    await session.readWhatDependsOnReading();
    const last = job.state === "dead" ? job.letter : job.record;
    if (last === null || last.isRemoved) return;
    const path = `${last.stream.name}${last.segment === null ? "" : `?partition=${last.segment}`}`;
    const headers = { "pico-trim-seq": String(last.offset + 1) };
    await session.send(async () => succeeded("trim", await session.node.request("POST", path, undefined, headers)));
    await session.world.observe(
      ({ stream, segment, offset }) => stream === last.stream && segment === last.segment && offset <= last.offset,
    );
  },

  async moveBack(session) {
    const { node, world } = session;
    const letters = world.queues.get("letters");
    if (world.queues.get("jobs").deadLetterQueue !== letters || session.setUp.letters !== "policy") return;
    // A message that has died a second time, in the dead-letter queue, no longer names its first queue.
    if (letters.unfinished.some(({ record, origin }) => record !== origin)) return;
    // The task leases an abandoned child and releases it again, which the model leaves out.
    const jobs = world.queues.get("jobs");
    if (jobs.inState("dead").some((job) => isAbandoned(jobs, job))) return;
    await session.readWhatDependsOnReading();
    await session.api("letters").sqs("StartMessageMoveTask", { SourceArn: session.api("letters").arn });
    await node.jump(1000);
    letters.moveBack();
    session.hasMovedThroughSqs = true;
    // The queue learns of the move from the copies.
    await world.observe();
    await session.api("jobs").call("GET", "");
  },

  async set(session, { api, queue }, { settings }) {
    await session.send(() => api.call("PATCH", "", settings));
    queue.configure(settings);
    if (settings.trim === true) session.world.streams.get(queue.settings.source).isLeftToRetention = false;
    session.world.watch(queue.settings.deadLetters);
  },

  async createLetterQueue(session) {
    if (session.setUp.letters !== "late" || session.world.queues.has("letters")) return;
    await session.readWhatDependsOnReading();
    await createQueue(session, "letters");
  },

  async recreate(session, { api, queue }, { keepSource = false }) {
    const { world } = session;
    // Only the dead-letter queue knows which letters SQS has moved, until it trims them.
    if (session.hasMovedThroughSqs && queue.name === "letters") return;
    await session.readWhatDependsOnReading();
    // The group's positions would not apply to a new source.
    if (queue.name !== "letters") await GROUP_STEPS.deleteGroup(session);
    const response = await api.node.request("DELETE", `/_sys/queues/${queue.name}?keepSource=${keepSource}`);
    // A queue that would take its source along is not deleted while a retention keeps records there.
    const { isLeftToRetention, records } = world.streams.get(queue.settings.source);
    const mayBeRefused = !keepSource && isLeftToRetention && records.some(({ isRemoved }) => !isRemoved);
    if (mayBeRefused && response.status === 409) return;
    succeeded("DELETE", response);
    world.queues.delete(queue.name);
    queue.isDeleted = true;
    world.finished.noteDelete(queue, { canAppend: session.node.failingAppends === null });
    // The letters in a dead-letter queue are its messages, and go with it.
    const redriven = [...world.queues.values()].flatMap(({ unfinished }) => unfinished.map(({ record }) => record));
    await world.observe((record) => !redriven.includes(record) && queue.jobs.some(({ origin }) => origin === record));
    for (const job of queue.jobs) if (job.followedAt !== undefined) await checkPage(api, queue, job);
    await createQueue(session, queue.name);
  },

  /** The first tick comes with the next `wait`, and no other within the hour. */
  async schedule(session, { api }, { unique, priority }) {
    const headers = unique === undefined ? [] : [{ name: "pico-unique", value: unique }];
    headers.push(...priorityHeaders(priority));
    await session.send(() => api.call("PUT", "/schedules/hourly", { cron: "20 * * * *", body: "tick", key: "t", headers }));
  },

  idle: (session) => session.node.jump(UPKEEP_MS),
  pause: (session) => session.node.jump(PAUSE_MS),

  /** Goes to the next full hour, in two halves so that leases end before retention trims. */
  async wait(session) {
    const { node, world } = session;
    for (const _half of [1, 2]) {
      if (session.setUp.retention) await session.readWhatDependsOnReading();
      // After a restart, leases only run once their queue is loaded.
      for (const queue of world.queues.values()) await session.api(queue.name).call("POST", "/settle", {});
      await node.jump(HOUR_MS / 2 - (world.nowMs % (HOUR_MS / 2)));
      await node.jump(LEASE_GRACE_MS);
      // A queue begins to wait for a group at its first upkeep after a job has ended, which the next jump would skip.
      if (world.group !== null) await node.jump(UPKEEP_MS);
      for (const queue of world.queues.values()) queue.expireLeases();
      await world.observe();
      await followCalls(session);
    }
  },

  /**
   * Two days pass without a request, and with `isStopped` also without a node. Only the output of jobs that have ended expires. With
   * `isReadEarly`, the pages of the other jobs come back before the node's background work has seen their streams. With `isHoliday`,
   * eight days pass.
   */
  async weekend(session, subjects, { isStopped, isReadEarly, isHoliday }) {
    const { node, world } = session;
    for (let hour = 0; hour < HOURS_UNTIL_QUIET; hour++) await STEPS.wait(session);
    await session.readWhatDependsOnReading();
    if (world.group !== null) {
      // A job that was cancelled in the backlog is not due for a trim until the queue has read that far.
      for (const queue of world.queues.values()) await session.api(queue.name).call("GET", "");
      await node.jump(UPKEEP_MS);
    }
    if (isStopped) await node.stop();
    await node.jump(isHoliday ? HOLIDAY_MS : WEEKEND_MS);
    world.group?.noteJump(isHoliday ? HOLIDAY_MS : WEEKEND_MS);
    world.group?.noteUnfinishedJobs();
    if (isStopped) await node.start();
    for (const queue of isReadEarly ? world.queues.values() : []) {
      for (const job of queue.unfinished) if (job.followedAt !== undefined) await checkPage(session.api(queue.name), queue, job);
    }
    for (const _round of [1, 2, 3]) await node.jump(EXPIRY_ROUND_MS);
    await world.observe();
    // An output stays until its result has been copied to the finished jobs, and then expires like the others.
    if (node.failingAppends !== null) {
      await STEPS.unblockFinished(session);
      await STEPS.weekend(session, subjects, {});
    }
    for (const queue of world.queues.values()) queue.expireOutputs();
  },

  async stop({ node }) {
    await node.stop();
    await node.start();
  },

  async crash({ node }) {
    node.crash();
    await node.start();
  },

  describe: (_session, { api, queue }) => checkCounts(api, queue),
  list: (_session, { api, queue }, { state }) => checkList(api, queue, state),
  async lookUp(_session, { api, queue, job }) {
    await checkIdOf(api, queue, job);
    await checkLookup(api, queue, job);
  },
  await: (_session, { api, queue, job }) => (job.hasOutput ? checkWaiter(api, queue, job) : undefined),
  check: (_session, { api, queue }) => checkEverything(api, queue),
};

function priorityHeaders(priority) {
  return priority === undefined ? [] : [{ name: "pico-priority", value: String(priority) }];
}

/** With `stale`, the step uses the receipt of the delivery before the latest. */
function deliveryOf(job, { stale }) {
  return job.deliveries.at(stale ? -2 : -1) ?? {};
}

function resultOf(job, { attempt }) {
  return `${job.name} in attempt ${attempt}`;
}

function settling(action, itemOf) {
  return async (session, { api, queue, job }, step) => {
    const delivery = deliveryOf(job, step);
    const { receipt, handle } = delivery;
    // SQS has no such request.
    if (handle !== undefined && action === "check") return;
    if (handle !== undefined && action === "ack") {
      await session.send(() => api.sqs("DeleteMessage", { ReceiptHandle: handle }));
      if (queue.isOfCurrentRun(job, delivery)) queue.settle(job, job.delivery, action);
    } else if (handle !== undefined && job.delivery === delivery && job.state === "leased") {
      const timeoutMs = action === "extend" ? step.forMs : 0;
      await session.send(() => api.sqs("ChangeMessageVisibility", { ReceiptHandle: handle, VisibilityTimeout: timeoutMs / 1000 }));
      queue.settle(job, delivery, action === "extend" ? action : "retry", timeoutMs);
    } else if (receipt !== undefined) {
      const settlement = { [action]: [itemOf(receipt, step.forMs)] };
      const settleShared = () => receiveShared(session, [...session.world.queues.values()], { max: 0, ...settlement });
      const response = await session.send(step.via === "shared" ? settleShared : () => api.call("POST", "/settle", settlement));
      const isApplied = queue.settle(job, delivery, action, step.forMs);
      if (response !== null) expectEqual(`whether ${action} applies`, job.name, response.stale.length === 0, isApplied);
    }
  };
}

function reporting(membersOf) {
  return async (session, { api, queue, job }, step) => {
    const delivery = deliveryOf(job, step);
    if (!job.hasOutput || delivery.receipt === undefined) return;
    const members = membersOf(job, delivery);
    const response = await session.send(() => api.call("POST", `/messages/${job.ref}/output`, { receipt: delivery.receipt, ...members }));
    const status = queue.report(job, delivery, members.result);
    if (response === null) return;
    expectEqual("the status of a report", job.name, response.status, status);
    if (status === "running") job.reportCount += 1;
  };
}
