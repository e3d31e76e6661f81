import { expect } from "bun:test";
import { type BullSide, type Checks, fail, HOUR_MS, type PicoSide, Recorder } from "./sides.ts";

/** Long enough for a worker to start a job of a queue that is not paused. */
const QUIET_MS = 500;

/** Gives each system this many failed jobs, and returns the last of them. No worker is left. */
async function failJobs(bull: BullSide, pico: PicoSide, count: number) {
  const worker = bull.work(fail);
  let job: unknown;
  let ref = "";
  for (let data = 1; data <= count; data++) {
    job = await bull.reach(await bull.add(data), "failed");
    ref = await pico.queue.send(data, { attemptsMax: 1 });
  }
  await worker.close();
  await pico.work(fail, { untilEmpty: true });
  return { job, ref };
}

/** Adds a running, a waiting and a delayed job to each system. */
async function fill(bull: BullSide, pico: PicoSide): Promise<void> {
  for (const delayMs of [0, 0, HOUR_MS]) {
    await bull.add(1, { delay: delayMs });
    await pico.queue.send(1, { delayMs });
  }
  await bull.work(null).getNextJob("token");
  await pico.queue.receive({ leaseMs: HOUR_MS });
}

export const MANAGING: Checks = {
  async "look a job up"(bull, pico) {
    const { id } = await bull.add(1);
    const ref = await pico.queue.send(1);
    expect([await (await bull.queue.getJob(id)).getState(), (await pico.queue.job(ref).describe()).state]).toEqual(["waiting", "ready"]);
  },

  async "count jobs"(bull, pico) {
    await failJobs(bull, pico, 2);
    await fill(bull, pico);
    expect(await bull.queue.getJobCounts()).toMatchObject({ waiting: 1, active: 1, delayed: 1, failed: 2 });
    expect(await pico.queue.describe()).toMatchObject({ ready: 1, leased: 1, delayed: 1, dead: 2 });
  },

  async "remove a job"(bull, pico) {
    await (await bull.add(1)).remove();
    await pico.queue.job(await pico.queue.send(1)).cancel();
    expect([await bull.queue.getWaitingCount(), (await pico.queue.describe()).ready]).toEqual([0, 0]);
  },

  async "end a delay"(bull, pico) {
    await (await bull.add(1, { delay: HOUR_MS })).promote();
    await pico.queue.job(await pico.queue.send(1, { delayMs: HOUR_MS })).retry();
    expect([await bull.queue.getWaitingCount(), (await pico.queue.describe()).ready]).toEqual([1, 1]);
  },

  async "list failed jobs"(bull, pico) {
    await failJobs(bull, pico, 1);
    expect(await bull.queue.getFailed()).toMatchObject([{ data: 1, failedReason: "no luck" }]);
    const letters = await Array.fromAsync(pico.queue.deadLetters());
    expect(letters.map((letter) => [letter.json(), letter.error.split("\n")[0]])).toEqual([[1, "no luck"]]);
  },

  async "run them again"(bull, pico) {
    const { job, ref } = await failJobs(bull, pico, 3);
    await job.retry();
    await pico.queue.job(ref).retry();
    expect([await bull.queue.getWaitingCount(), (await pico.queue.describe()).ready]).toEqual([1, 1]);
    await bull.queue.retryJobs();
    await pico.queue.redrive();
    expect([await bull.queue.getWaitingCount(), (await pico.queue.describe()).ready]).toEqual([3, 3]);
  },

  async pause(bull, pico) {
    const recorder = new Recorder();
    await bull.queue.pause();
    await pico.queue.updateSettings({ paused: true });
    await bull.add(1);
    await pico.queue.send(1);
    bull.work(recorder.handle);
    void pico.work(recorder.handle);
    await Bun.sleep(QUIET_MS);
    expect(recorder.seen).toEqual([]);

    await bull.queue.resume();
    await pico.queue.updateSettings({ paused: false });
    expect(await recorder.after(2)).toEqual([1, 1]);
  },

  async "empty a queue"(bull, pico) {
    await fill(bull, pico);
    await bull.queue.drain(true);
    await pico.queue.purge();
    expect(await bull.queue.getJobCounts()).toMatchObject({ waiting: 0, active: 1, delayed: 0 });
    expect(await pico.queue.describe()).toMatchObject({ ready: 0, leased: 0, delayed: 0 });
  },

  async "delete a queue"(bull, pico) {
    const { id } = await bull.add(1);
    await pico.queue.send(1);
    await bull.queue.obliterate();
    await pico.queue.delete();
    expect(await bull.queue.getJob(id)).toBeUndefined();
    await expect(pico.queue.describe()).rejects.toThrow("there is no queue");
  },
};
