import { expect } from "bun:test";
import { eventually } from "../../support/eventually.ts";
import { type Checks, HOUR_MS, Recorder } from "./sides.ts";

const NEW_YEAR = { cron: "0 9 1 1 *", timeZone: "Asia/Tokyo" };

export const SENDING: Checks = {
  async "send a job"(bull, pico) {
    const [theirs, ours] = [new Recorder(), new Recorder()];
    await bull.add({ to: "ada" });
    await pico.queue.send({ to: "ada" });
    bull.work(theirs.handle);
    void pico.work(ours.handle);
    for (const recorder of [theirs, ours]) expect(await recorder.after(1)).toEqual([{ to: "ada" }]);
  },

  async "send many"(bull, pico) {
    const [theirs, ours] = [new Recorder(), new Recorder()];
    const list = [1, 2, 3];
    await bull.queue.addBulk(list.map((data) => ({ name: "job", data })));
    await Promise.all(list.map((data) => pico.queue.send(data)));
    bull.work(theirs.handle);
    void pico.work(ours.handle);
    for (const recorder of [theirs, ours]) expect(await recorder.after(3)).toEqual(list);
  },

  async "delay a job"(bull, pico) {
    const dueAtMs = Date.now() + HOUR_MS;
    const job = await bull.reach(await bull.add(1, { delay: HOUR_MS }), "delayed");
    const status = await pico.reach(await pico.queue.send(1, { delayMs: HOUR_MS }), "delayed");
    for (const atMs of [job.timestamp + job.delay, status.dueAtMs]) expect(atMs).toBeWithin(dueAtMs, Date.now() + HOUR_MS + 1);
  },

  async "put a job first"(bull, pico) {
    const [theirs, ours] = [new Recorder(), new Recorder()];
    await pico.queue.ensure({ fair: true });
    for (const priority of [50, 100, 1]) {
      await bull.add(priority, { priority });
      await pico.queue.send(priority, { priority });
    }
    bull.work(theirs.handle);
    void pico.work(ours.handle);
    expect([await theirs.after(3), await ours.after(3)]).toEqual([
      [1, 50, 100],
      [100, 50, 1],
    ]);
  },

  async "drop a repeat"(bull, pico) {
    const [theirs, ours] = [new Recorder(), new Recorder()];
    for (const id of ["order-7", "order-7", "order-8"]) {
      await bull.add(1, { jobId: id });
      await pico.queue.send(1, { id });
    }
    bull.work((job) => theirs.handle({ data: job.id }));
    void pico.work((job) => ours.handle({ data: job.id }));
    for (const recorder of [theirs, ours]) expect(await recorder.after(2)).toEqual(["order-7", "order-8"]);
  },

  async "keep only one waiting"(bull, pico) {
    for (const data of [1, 2]) {
      await bull.add(data, { deduplication: { id: "index" } });
      await pico.queue.send(data, { unique: "index" });
    }
    expect([await bull.queue.getWaitingCount(), (await pico.queue.describe()).ready]).toEqual([1, 1]);
  },

  async "repeat a job"(bull, pico) {
    await bull.queue.upsertJobScheduler("digest", { pattern: NEW_YEAR.cron, tz: NEW_YEAR.timeZone }, { data: 1 });
    const { nextTimesMs } = await pico.queue.schedule("digest", 1, NEW_YEAR);
    expect(nextTimesMs[0]).toBe((await bull.queue.getJobScheduler("digest")).next);
  },

  async "stop repeating it"(bull, pico) {
    await bull.queue.upsertJobScheduler("digest", { pattern: NEW_YEAR.cron });
    await pico.queue.schedule("digest", 1, NEW_YEAR);
    expect([await bull.queue.removeJobScheduler("digest"), await pico.queue.unschedule("digest")]).toEqual([true, true]);
    expect([await bull.queue.getJobSchedulers(), await Array.fromAsync(pico.queue.schedules())]).toEqual([[], []]);
  },

  async "wait for the result"(bull, pico) {
    const events = await bull.events();
    bull.work(async ({ data }) => data * 2);
    void pico.work(({ data }) => data * 2);
    expect(await (await bull.add(21)).waitUntilFinished(events)).toBe(42);
    expect(await pico.queue.job(await pico.queue.send(21)).result()).toBe(42);
  },

  async "follow the progress"(bull, pico) {
    const [theirs, ours]: unknown[][] = [[], []];
    (await bull.events()).on("progress", ({ data }) => theirs.push(data));
    bull.work((job) => job.updateProgress(50));
    void pico.work((job) => job.report(50));
    await bull.add(1);
    await eventually(() => theirs.length > 0);
    await pico.queue.job(await pico.queue.send(1)).result({ onProgress: (value) => ours.push(value) });
    expect([theirs, ours]).toEqual([[50], [50]]);
  },
};
