/** The floors that rows of several interfaces share. */
import assert from "node:assert/strict";
import { MIB } from "../../../src/lib/units.ts";
import { appendBatch } from "../../topics/requests.ts";
import type { Runtime } from "../project.ts";
import type { Cost, Work } from "../row.ts";
import { encodeEvents, type Trial } from "../trial.ts";

/** The size of the rows that handle events in bulk. */
export const EVENT_COUNT = 200_000;

/** About one event in a hundred has more. */
export const RARE_CENTS = 49_500;

export const BINARY_PAGES = `format=binary&bytes=${MIB}`;

export const KCAT_PRODUCE: Work = {
  name: "kcat -P",
  size: EVENT_COUNT,
  async run(trial) {
    await trial.createStream();
    const cost = await measureKcat(trial, ["-P"], await trial.file());
    await trial.checkStored();
    return cost;
  },
};

export const KCAT_CONSUME: Work = {
  name: "kcat -C",
  size: EVENT_COUNT,
  async run(trial) {
    await trial.fillStream();
    // By default, a consumer pauses for a second whenever its buffer is full.
    const cost = await measureKcat(trial, ["-C", "-c", String(trial.size), "-X", `queued.min.messages=${trial.size}`]);
    await trial.checkOutput();
    return cost;
  },
};

export const PICO_READ: Work = {
  name: "pico read",
  size: EVENT_COUNT,
  async run(trial) {
    await trial.fillStream();
    const cost = await trial.measurePico(["read", trial.name]);
    await trial.checkOutput();
    return cost;
  },
};

export const BINARY_APPENDS: Work = {
  name: "binary batches",
  size: EVENT_COUNT,
  async run(trial) {
    await trial.createStream();
    const bodies = trial.batches.map(encodeEvents);
    const cost = await trial.measure(async () => {
      for (const body of bodies) await appendBatch(trial.streamUrl, body);
    });
    await trial.checkStored();
    return cost;
  },
};

export const BINARY_READS: Work = { name: "binary pages of 1 MiB", size: EVENT_COUNT, run: (trial) => measurePages(trial, BINARY_PAGES) };

export const JOB: Work = { name: "sending and running a job", size: 50_000, run: (trial) => measureOnQueue(trial, "Bun", "jobs") };

/** With one attempt, a handler that throws fails the check at once. */
export async function measureOnQueue(trial: Trial, runtime: Runtime, task: string, input: object = {}): Promise<Cost> {
  await trial.queue.create({ attemptsMax: 1 });
  return trial.measureTask(runtime, "with_pico", task, input);
}

/** Both clients have a task of this name, which Python writes in snake case. */
export function taskName(runtime: Runtime, name: string): string {
  return runtime === "Python" ? name.replace(/[A-Z]/g, (capital) => `_${capital.toLowerCase()}`) : name;
}

/** Reads a whole stream over the Pico protocol. */
export async function measurePages(trial: Trial, query: string, encoding = "identity"): Promise<Cost> {
  await trial.fillStream();
  let byteCount = 0;
  const cost = await trial.measure(async () => {
    for (let seq = 0; seq !== trial.size; ) {
      const response = await fetchOk(`${trial.streamUrl}?${query}&seq=${seq}`, { headers: { "accept-encoding": encoding } });
      byteCount += (await response.bytes()).length;
      seq = Number(response.headers.get("pico-next-seq"));
    }
  });
  assert(byteCount >= Bun.file(await trial.file()).size, "the pages are smaller than their events");
  return cost;
}

export async function fetchOk(url: string, init?: RequestInit): Promise<Response> {
  const response = await fetch(url, init);
  if (!response.ok) throw new Error(`${url} responded with ${response.status}: ${await response.text()}`);
  return response;
}

function measureKcat(trial: Trial, words: readonly string[], input?: string): Promise<Cost> {
  return trial.measure(async () => {
    const { cpuSeconds } = await trial.project.run(["kcat", "-q", "-b", trial.node.address("kafka"), "-t", trial.name, ...words], input);
    return { clientSeconds: cpuSeconds };
  });
}
