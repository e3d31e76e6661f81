/** The finished jobs that a queue keeps, and the erasure of the copies that it has made of a key's jobs. */
import assert from "node:assert/strict";
import { fetchJson } from "../../lib/local-cluster.ts";
import type { ShopEvent } from "../events.ts";
import type { Runtime } from "../project.ts";
import type { Cost, Row, Work } from "../row.ts";
import type { Trial } from "../trial.ts";
import { fetchOk, JOB, measureOnQueue, PICO_READ, RARE_CENTS, taskName } from "./floors.ts";
import { LOOKUP_BY_REF, measureLookups } from "./http.ts";
import { ERASE, erasedKeysOf } from "./storage.ts";

const BOTH = "client and server µs";
const RUNTIMES = ["Bun", "Python"] as const;
const OF_KEPT_JOBS = { unit: "job", size: 30_000, measure: BOTH, needs: "keepFinishedMs" } as const;
const OF_LOOKUPS = { ...OF_KEPT_JOBS, unit: "lookup", measure: "server µs", floor: LOOKUP_BY_REF } as const;
/** Its jobs become dead letters, which are about a tenth of all. */
const fails = (event: ShopEvent): boolean => event.gift;
const isRare = (event: ShopEvent): boolean => event.cents > RARE_CENTS;
const RARE_CONDITION = `.cents > ${RARE_CENTS}`;
const POLL_MS = 250;

export const FINISHED_JOB_ROWS: readonly Row[] = [
  ...RUNTIMES.flatMap((runtime) => [keepingRow(runtime), lookupRow(runtime), searchRow(runtime)]),
  {
    name: "HTTP: a kept job by its reference",
    ...OF_LOOKUPS,
    async run(trial) {
      const refs = await finishJobs(trial);
      return measureLookups(trial, async (at) => {
        const { state } = await fetchJson<{ state: string }>(`${trial.node.url()}/_sys/queues/${trial.name}/messages/${refs[at]}`);
        assert.equal(state, "done");
      });
    },
  },
  {
    name: "HTTP: a kept job by its id",
    ...OF_LOOKUPS,
    async run(trial) {
      const refs = await finishJobs(trial);
      return measureLookups(trial, async (at) => {
        const { ref } = await fetchJson<{ ref: string }>(`${trial.node.url()}/_sys/queues/${trial.name}/ref?id=${trial.events[at]?.id}`);
        assert.equal(ref, refs[at]);
      });
    },
  },
  listRow("pico queue jobs: all kept jobs", ["--where", ".cents > 0"], () => true),
  listRow("pico queue jobs: a search of kept jobs", ["--where", RARE_CONDITION], isRare),
  erasureRow("pico erase", (trial, keys) =>
    trial.measurePico(["erase", trial.name, "--until=unreadable", ...keys.map((key) => `--key=${key}`)]),
  ),
  erasureRow("HTTP", (trial, keys) => trial.measure(() => eraseOverHttp(trial, keys))),
  ...RUNTIMES.map((runtime) =>
    erasureRow(runtime, (trial, keys) =>
      trial.measure(async () => ({ clientSeconds: (await trial.runTask(runtime, "with_pico", "erase", { keys })).cpuSeconds })),
    ),
  ),
];

/** A queue keeps the jobs that have an id. */
function keepingRow(runtime: Runtime): Row {
  const size = 10_000;
  const task = taskName(runtime, "jobsWithIds");
  const floor: Work = {
    name: "the same jobs, not kept",
    size,
    async run(trial) {
      await trial.queue.create({ attemptsMax: 1, keepFinishedMs: 0 });
      return trial.measureTask(runtime, "with_pico", task);
    },
  };
  return { name: `${runtime}: kept jobs`, ...OF_KEPT_JOBS, size, floor, run: (trial) => measureOnQueue(trial, runtime, task) };
}

function lookupRow(runtime: Runtime): Row {
  return {
    name: `${runtime}: the state, steps and result of kept jobs`,
    ...OF_KEPT_JOBS,
    size: 2000,
    floor: JOB,
    async run(trial) {
      await finishJobs(trial, { hasResults: true });
      return trial.measureTask(runtime, "with_pico", taskName(runtime, "lookUpFinished"));
    },
  };
}

function searchRow(runtime: Runtime): Row {
  return {
    name: `${runtime}: a search of kept jobs`,
    ...OF_KEPT_JOBS,
    floor: PICO_READ,
    async run(trial) {
      await finishJobs(trial);
      return trial.measure(async () => {
        const task = taskName(runtime, "searchFinished");
        const { cpuSeconds, ...tally } = await trial.runTask(runtime, "with_pico", task, { where: RARE_CONDITION });
        trial.check(tally, trial.events.filter(isRare));
        return { clientSeconds: cpuSeconds };
      });
    },
  };
}

function listRow(name: string, flags: readonly string[], isListed: (event: ShopEvent) => boolean): Row {
  return {
    name,
    ...OF_KEPT_JOBS,
    floor: PICO_READ,
    async run(trial) {
      await finishJobs(trial);
      const cost = await trial.measurePico(["queue", "jobs", trial.name, "--state", "done", ...flags]);
      await trial.checkOutput(trial.events.filter(isListed));
      return cost;
    },
  };
}

/** The queue has dead letters, kept jobs, steps and results, all in data objects. */
function erasureRow(client: string, erase: (trial: Trial, keys: readonly string[]) => Promise<Cost>): Row {
  return {
    name: `${client}: erasing a queue's copies`,
    ...OF_KEPT_JOBS,
    size: 20_000,
    measure: "server µs",
    needsNewNode: true,
    floor: ERASE,
    async run(trial) {
      await finishJobs(trial, { hasResults: true, fails });
      await trial.node.stop();
      await trial.node.resume();
      const keys = erasedKeysOf(trial);
      const cost = await erase(trial, keys);
      const isErased = ({ customer }: ShopEvent): boolean => keys.includes(customer);
      await trial.checkStored(
        trial.events.filter((event) => fails(event) && !isErased(event)),
        `${trial.name}/dead`,
      );
      for (const { id } of trial.events.filter(isErased)) await assert.rejects(trial.queue.job({ id }).result());
      return cost;
    },
  };
}

async function eraseOverHttp(trial: Trial, keys: readonly string[]): Promise<undefined> {
  const url = `${trial.node.url()}/_sys/erase/${trial.name}`;
  await (await fetchOk(url, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ keys }) })).bytes();
  while ((await fetchJson<{ milestone: string }>(url)).milestone === "started") await Bun.sleep(POLL_MS);
}

interface Ending {
  /** Whether each job has a step, and returns its event. */
  readonly hasResults?: boolean;
  readonly fails?: (event: ShopEvent) => boolean;
}

/** Runs each event as a job with an id and a key. Returns their references. */
async function finishJobs(trial: Trial, { hasResults = false, fails = () => false }: Ending = {}): Promise<string[]> {
  const refs = await trial.fillQueue(({ id, customer }) => ({ id, key: customer, output: hasResults }));
  await trial.queue.updateSettings({ attemptsMax: 1 });
  await trial.queue.work(
    async (job) => {
      const event = job.json();
      if (fails(event)) throw new Error("the shop has no gift wrap");
      return hasResults ? await job.step("charge", () => event) : undefined;
    },
    { concurrency: 500, untilEmpty: true, onError() {} },
  );
  return refs;
}
