/** The commands that send, list and change many jobs. */
import assert from "node:assert/strict";
import type { Row } from "../row.ts";
import { EVENT_COUNT, JOB, KCAT_PRODUCE, PICO_READ } from "./floors.ts";

const OF_JOBS = { unit: "job", size: 30_000, measure: "client and server µs" } as const;
const KEY = "closed-shop";

export const QUEUE_COMMAND_ROWS: readonly Row[] = [
  {
    name: "pico queue send",
    unit: "job",
    size: EVENT_COUNT,
    measure: "client µs",
    floor: KCAT_PRODUCE,
    async run(trial) {
      await trial.queue.create();
      const cost = await trial.measurePico(["queue", "send", trial.name], await trial.file());
      await trial.checkStored();
      return cost;
    },
  },
  {
    name: "pico queue jobs",
    ...OF_JOBS,
    floor: PICO_READ,
    async run(trial) {
      await trial.fillQueue();
      const cost = await trial.measurePico(["queue", "jobs", trial.name]);
      await trial.checkOutput();
      return cost;
    },
  },
  {
    name: "pico queue redrive --where",
    ...OF_JOBS,
    floor: JOB,
    requestsMax: 20,
    async run(trial) {
      await trial.fillQueue();
      await trial.queue.updateSettings({ attemptsMax: 1 });
      await trial.queue.work(() => Promise.reject(new Error("the shop is closed")), { concurrency: 500, untilEmpty: true, onError() {} });
      assert.equal((await trial.queue.describe()).dead, trial.size);
      const cost = await trial.measurePico(["queue", "redrive", trial.name, "--where", ".cents > 0"]);
      const { ready, dead } = await trial.queue.describe();
      assert.deepEqual({ ready, dead }, { ready: trial.size, dead: 0 });
      return cost;
    },
  },
  {
    name: "pico queue cancel --key",
    ...OF_JOBS,
    floor: JOB,
    requestsMax: 20,
    async run(trial) {
      await trial.fillQueue(() => ({ key: KEY }));
      const cost = await trial.measurePico(["queue", "cancel", trial.name, "--key", KEY, "--state", "ready"]);
      assert.equal((await trial.queue.describe()).ready, 0);
      return cost;
    },
  },
];
