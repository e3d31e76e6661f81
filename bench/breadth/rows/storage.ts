/** The work on stored data: compaction, erasure, tables, backups and copies. */
import assert from "node:assert/strict";
import { ChildServer } from "../../../test/support/child-server.ts";
import { eventually } from "../../../test/support/eventually.ts";
import { cpuSecondsOf, memoryBytesOf } from "../../lib/process-stats.ts";
import type { Cost, Row, Work } from "../row.ts";
import { costOfCommand, type Trial } from "../trial.ts";
import { BINARY_APPENDS, EVENT_COUNT, PICO_READ } from "./floors.ts";
import { createStreams } from "./stream-commands.ts";

const OF_EVENTS = { unit: "event", size: EVENT_COUNT, needsNewNode: true } as const;
const STREAM_COUNT = 20_000;
const WAIT_MS_MAX = 120_000;
/** Each look at the metrics costs the node a few milliseconds. */
const POLL_MS = 250;

const RESTART: Work = {
  name: "pico serve on the same data",
  size: STREAM_COUNT,
  needsNewNode: true,
  async run(trial) {
    await createStreams(trial);
    await trial.node.stop();
    await trial.node.resume();
    return costOfStart(trial, trial.node.pid);
  },
};

const PLAIN_COPY: Work = {
  name: "cp and sha256sum",
  ...OF_EVENTS,
  async run(trial) {
    await fillAndStop(trial);
    const script = 'cp -r "$0" "$1" && find "$1" -type f -exec sha256sum {} +';
    const finished = await trial.project.run(["sh", "-c", script, `${trial.node.directory}/objects`, trial.name]);
    return { units: trial.size, serverSeconds: 0, requests: 0, ...costOfCommand(finished) };
  },
};

export const ERASE: Work = {
  name: "pico erase",
  ...OF_EVENTS,
  async run(trial) {
    await fillAndStop(trial);
    await trial.node.resume();
    const keys = erasedKeysOf(trial);
    const cost = await trial.measurePico(["erase", trial.name, "--until=unreadable", ...keys.map((key) => `--key=${key}`)]);
    await trial.checkStored(trial.events.filter(({ customer }) => !keys.includes(customer)));
    return cost;
  },
};

const TABLE_FLUSH: Work = {
  name: "writing the table",
  ...OF_EVENTS,
  async run(trial) {
    await trial.fillStream();
    const { project, node, name } = trial;
    return trial.measure(async () => {
      await trial.client.stream(`/${name}`).updateSettings({ files: "iceberg" });
      await project.run([project.pico, "topic", "flush", name, "--endpoint", node.url()]);
    });
  },
};

export const STORAGE_ROWS: readonly Row[] = [
  {
    name: "compaction",
    ...OF_EVENTS,
    measure: "server µs",
    floor: BINARY_APPENDS,
    async run(trial) {
      await fillAndStop(trial);
      await trial.node.resume();
      const replacedCount = trial.size - new Set(trial.events.map(({ customer }) => customer)).size;
      const isDone = async (): Promise<boolean> =>
        (await trial.node.metrics()).value("pico_cleaner_removed_records_total") === replacedCount;
      return trial.measure(async () => {
        await trial.client.stream(`/${trial.name}`).updateSettings({ compact: true });
        await eventually("the replaced records are removed", isDone, WAIT_MS_MAX, POLL_MS);
      });
    },
  },
  { ...ERASE, ...OF_EVENTS, measure: "server µs", floor: BINARY_APPENDS, needs: "pico erase" },
  {
    name: "pico topic drop-table",
    ...OF_EVENTS,
    measure: "server µs",
    floor: TABLE_FLUSH,
    needs: "drop-table",
    async run(trial) {
      await TABLE_FLUSH.run(trial);
      const cost = await trial.measurePico(["topic", "drop-table", trial.name, "--yes"]);
      assert.match(await Bun.file(trial.project.path("stderr")).text(), /dropped=true/);
      return cost;
    },
  },
  {
    name: "pico copy",
    ...OF_EVENTS,
    measure: "client and server µs",
    floor: PICO_READ,
    async run(trial) {
      await trial.fillStream();
      const cost = await trial.measurePico(["copy", trial.name, "--from", trial.node.url(), "--as", "copy"]);
      await trial.checkStored(trial.events, "copy");
      return cost;
    },
  },
  {
    name: "pico backup",
    ...OF_EVENTS,
    measure: "client µs",
    floor: PLAIN_COPY,
    async run(trial) {
      await fillAndStop(trial);
      const cost = await backUp(trial);
      await withOpenBackup(trial, async (_, flags) => {
        await trial.project.run([trial.project.pico, "read", trial.name, ...flags]);
        await trial.checkOutput();
      });
      return cost;
    },
  },
  {
    name: "pico open",
    unit: "stream",
    size: STREAM_COUNT,
    needsNewNode: true,
    measure: "server µs",
    floor: RESTART,
    async run(trial) {
      await createStreams(trial);
      await trial.node.stop();
      await backUp(trial);
      return withOpenBackup(trial, async (pid, flags) => {
        const cost = costOfStart(trial, pid);
        await trial.project.run([trial.project.pico, "ls", ...flags]);
        assert.equal((await trial.project.outputLines()).length, trial.size);
        return cost;
      });
    },
  },
];

/** The customers of the first ten events. */
export function erasedKeysOf(trial: Trial): string[] {
  return [...new Set(trial.events.slice(0, 10).map(({ customer }) => customer))];
}

/** Leaves the events in data objects. */
async function fillAndStop(trial: Trial): Promise<void> {
  await trial.fillStream();
  await trial.node.stop();
}

async function backUp({ project, node, name, size }: Trial): Promise<Cost> {
  const finished = await project.run([project.pico, "backup", "--data-dir", node.directory, "--to", project.path(name)]);
  return { units: size, serverSeconds: 0, requests: 0, ...costOfCommand(finished) };
}

/** `use` gets the id of the process, and the flags with which a command reaches it. */
async function withOpenBackup<Result>(trial: Trial, use: (pid: number, flags: readonly string[]) => Promise<Result>): Promise<Result> {
  const server = new ChildServer([trial.project.pico, "open", "--from", trial.project.path(trial.name)]);
  try {
    const announcement = (): RegExpExecArray | null => /PICO_ENDPOINT=(\S+) .*PICO_TOKEN=(\S+) /.exec(server.output);
    await server.untilReady(async () => announcement() !== null, WAIT_MS_MAX);
    const [, url, token] = announcement() ?? [];
    return await use(server.pid, [`--endpoint=${url}`, `--token=${token}`]);
  } finally {
    await server.kill();
  }
}

function costOfStart(trial: Trial, pid: number): Cost {
  return { units: trial.size, clientSeconds: 0, serverSeconds: cpuSecondsOf(pid), requests: 0, peakBytes: memoryBytesOf(pid, "VmHWM") };
}
