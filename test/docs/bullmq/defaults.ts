import { expect } from "bun:test";
import { defineQueue, unchecked } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { type Checks, fail, HOUR_MS, Recorder } from "./sides.ts";

const DAY_MS = 24 * HOUR_MS;

/** Runs `call` in a process whose time zone is another. */
async function inTimeZone(zone: string, call: () => Promise<void>): Promise<void> {
  const previous = Intl.DateTimeFormat().resolvedOptions().timeZone;
  process.env.TZ = zone;
  await call().finally(() => {
    process.env.TZ = previous;
  });
}

export const DEFAULTS: Checks = {
  async "a queue that does not exist"(bull, pico) {
    await pico.queue.delete();
    expect(await (await bull.add(1)).getState()).toBe("waiting");
    await expect(pico.queue.send(1)).rejects.toThrow("there is no queue");
  },

  async attempts(bull, pico) {
    await pico.queue.ensure({ backoffMs: 0 });
    bull.work(fail);
    void pico.work(fail);
    const job = await bull.reach(await bull.add(1), "failed");
    const status = await pico.reach(await pico.queue.send(1), "dead");
    expect([job.attemptsMade, status.attempts]).toEqual([1, 10]);
  },

  async "the wait before a retry"(bull, pico) {
    await bull.add(1, { attempts: 2 });
    const job = await bull.work(null).getNextJob("token");
    await job.moveToFailed(new Error("no luck"), "token", false);
    expect(await job.getState()).toBe("waiting");

    const times: number[] = [];
    await pico.queue.send(1, { attemptsMax: 3 });
    await pico.work(() => Promise.resolve(times.push(Date.now())).then(fail), { untilEmpty: true });
    expect(times[1] - times[0]).toBeGreaterThanOrEqual(1000);
    expect(times[2] - times[1]).toBeGreaterThanOrEqual(2000);
    expect((await pico.queue.describe()).backoffMs).toBe(1000);
  },

  async "a job whose worker dies"(bull, pico) {
    // Neither worker extends its lease, which is all that a server sees of a death.
    const theirs = new Recorder({ holds: true });
    const options = { lockDuration: 200, skipLockRenewal: true, stalledInterval: 200, concurrency: 5 };
    bull.work((job) => theirs.handle({ data: job.attemptsMade }), options);
    const job = await bull.reach(await bull.add(1), "failed");
    expect([theirs.seen, job.failedReason]).toEqual([[0, 0], "job stalled more than allowable limit"]);

    const ref = await pico.queue.send(1, { attemptsMax: 1 });
    await pico.queue.receive({ leaseMs: 1000 });
    expect((await pico.reach(ref, "dead")).attempts).toBe(1);
  },

  async "a job that has succeeded"(bull, pico) {
    bull.work(async () => {});
    void pico.work(() => {});
    expect((await bull.reach(await bull.add(7), "completed")).data).toBe(7);
    await bull.reach(await bull.add(7, { removeOnComplete: true }), "unknown");
    expect(await pico.reach(await pico.queue.send(7), "done")).toMatchObject({ outcome: "succeeded", message: null });
    expect((await pico.queue.describe()).historyMax).toBe(1000);
  },

  async "a result"(bull, pico) {
    bull.work(async () => 42);
    void pico.work(() => 42);
    expect((await bull.reach(await bull.add(1), "completed")).returnvalue).toBe(42);

    const plain = defineQueue(pico.client, pico.queue.name, { body: unchecked<number>() });
    const ref = await plain.send(1);
    await pico.reach(ref, "done");
    await expect(plain.job(ref).result()).rejects.toThrow();
    expect(await plain.job(await plain.send(1, { output: true })).result()).toBe(42);
    expect((await pico.queue.describe()).outputTtlMs).toBe(DAY_MS);
  },

  async "the id of a job that is sent without one"(bull, pico) {
    expect([(await bull.add(1)).id, (await bull.add(2)).id]).toEqual(["1", "2"]);
    const ref = await pico.queue.send(1);
    const [job] = await pico.queue.receive();
    expect([job.id, job.firstRef]).toEqual([null, ref]);
  },

  async "how long an id is taken"(bull, pico) {
    const [theirs, ours] = [new Recorder(), new Recorder()];
    bull.work(theirs.handle);
    const first = await bull.reach(await bull.add(1, { jobId: "a" }), "completed");
    await bull.add(2, { jobId: "a" });
    await first.remove();
    await bull.add(3, { jobId: "a" });
    expect(await theirs.after(2)).toEqual([1, 3]);

    for (const data of [1, 2]) {
      await pico.queue.send(data, { id: "a" });
      await pico.work(ours.handle, { untilEmpty: true });
    }
    expect([ours.seen, (await pico.queue.describe()).deduplicationMs]).toEqual([[1], 300_000]);

    await pico.queue.job(await pico.queue.send(2, { id: "b" })).cancel();
    await pico.queue.send(3, { id: "b" });
    await pico.work(ours.handle, { untilEmpty: true });
    await pico.queue.send(4, { id: "c" });
    await pico.queue.purge();
    await pico.queue.send(5, { id: "c" });
    await pico.work(ours.handle, { untilEmpty: true });
    expect(ours.seen).toEqual([1, 3, 5]);
  },

  async "how long a unique name is taken"(bull, pico) {
    const running = new Recorder({ holds: true });
    const sendToBoth = () => Promise.all([bull.add(1, { deduplication: { id: "a" } }), pico.queue.send(1, { unique: "a" })]);
    bull.work(running.handle);
    void pico.work(running.handle);
    const [job] = await sendToBoth();
    await running.after(2);
    await sendToBoth();
    expect([await bull.queue.getWaitingCount(), (await pico.queue.describe()).ready]).toEqual([0, 1]);

    running.release();
    await bull.reach(job, "completed");
    await bull.add(1, { deduplication: { id: "a" } });
    await eventually(async () => (await bull.queue.getCompletedCount()) === 2);
  },

  async "a job without a priority"(bull, pico) {
    const [theirs, ours] = [new Recorder(), new Recorder()];
    await bull.add("urgent", { priority: 1 });
    await bull.add("plain");
    bull.work(theirs.handle);
    expect(await theirs.after(2)).toEqual(["plain", "urgent"]);

    await pico.queue.ensure({ fair: true });
    await pico.queue.send("low", { priority: -1 });
    await pico.queue.send("plain");
    await pico.queue.send("high", { priority: 1 });
    void pico.work(ours.handle);
    expect(await ours.after(3)).toEqual(["high", "plain", "low"]);
  },

  async "the longest delay"(bull, pico) {
    expect(await (await bull.add(1, { delay: 3650 * DAY_MS })).getState()).toBe("delayed");
    await pico.queue.send(1, { delayMs: 30 * DAY_MS });
    await expect(pico.queue.send(1, { delayMs: 30 * DAY_MS + 1 })).rejects.toThrow("30 days");
  },

  async "a negative delay"(bull, pico) {
    bull.work(async () => {});
    expect((await bull.reach(await bull.add(1, { delay: -500 }), "completed")).data).toBe(1);
    await expect(pico.queue.send(1, { delayMs: -500 })).rejects.toMatchObject({ code: "bad_request" });
  },

  "the time zone of a cron expression": (bull, pico) =>
    inTimeZone("Asia/Tokyo", async () => {
      await bull.queue.upsertJobScheduler("digest", { pattern: "0 12 * * *" });
      const { next } = await bull.queue.getJobScheduler("digest");
      const { nextTimesMs } = await pico.queue.schedule("digest", 1, { cron: "0 12 * * *" });
      expect([new Date(next).getUTCHours(), new Date(nextTimesMs[0]).getUTCHours()]).toEqual([3, 12]);
    }),

  async "the first job of an interval"(bull, pico) {
    const theirs = new Recorder();
    bull.work(theirs.handle);
    await bull.queue.upsertJobScheduler("poll", { every: DAY_MS }, { data: 1 });
    expect(await theirs.after(1)).toEqual([1]);

    const earliestMs = Date.now() + DAY_MS;
    const { nextTimesMs } = await pico.queue.schedule("poll", 1, { everyMs: DAY_MS });
    expect(nextTimesMs[0]).toBeGreaterThanOrEqual(earliestMs);
  },

  async "removing a running job"(bull, pico) {
    const running = new Recorder({ holds: true });
    bull.work(running.handle);
    void pico.work(running.handle);
    const job = await bull.add(1);
    const ref = await pico.queue.send(1);
    await running.after(2);
    await expect(job.remove()).rejects.toThrow("locked");
    await pico.queue.job(ref).cancel();
    expect((await pico.queue.job(ref).describe()).outcome).toBe("cancelled");
    running.release();
  },
};
