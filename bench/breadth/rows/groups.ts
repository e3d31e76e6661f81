/** Deleting a group's offsets in a topic, which has a partition for each event. */
import assert from "node:assert/strict";
import type { Cost, Row, Work } from "../row.ts";
import type { Trial } from "../trial.ts";
import { fetchOk, taskName } from "./floors.ts";

const PARTITION_COUNT = 200;

const RESET: Work = {
  name: "pico group reset",
  size: PARTITION_COUNT,
  async run(trial) {
    await storeOffsets(trial);
    return trial.measurePico(["group", "reset", trial.name, trial.name, "--to", "start"]);
  },
};

export const GROUP_ROWS: readonly Row[] = [
  deletionRow("pico group delete-offsets", (trial) => trial.measurePico(["group", "delete-offsets", trial.name, trial.name])),
  deletionRow("HTTP: deleting offsets", (trial) =>
    trial.measure(async () => {
      await (await fetchOk(`${trial.node.url()}/_sys/groups/${trial.name}/offsets?stream=/${trial.name}`, { method: "DELETE" })).bytes();
    }),
  ),
  ...(["Bun", "Python"] as const).map((runtime) =>
    deletionRow(`${runtime}: deleting offsets`, (trial) =>
      trial.measure(async () => ({
        clientSeconds: (await trial.runTask(runtime, "with_pico", taskName(runtime, "deleteOffsets"))).cpuSeconds,
      })),
    ),
  ),
];

function deletionRow(name: string, deleteOffsets: (trial: Trial) => Promise<Cost>): Row {
  return {
    name,
    unit: "offset",
    size: PARTITION_COUNT,
    measure: "server µs",
    floor: RESET,
    needs: "delete-offsets",
    async run(trial) {
      await storeOffsets(trial);
      const cost = await deleteOffsets(trial);
      assert.deepEqual(await trial.client.group(trial.name).offsets(), {});
      return cost;
    },
  };
}

async function storeOffsets({ client, name, size }: Trial): Promise<void> {
  await client.topic(`/${name}`).create({ partitions: size });
  await client.group(name).reset({ to: "start", names: [`/${name}`] });
  assert.equal(Object.keys(await client.group(name).offsets()).length, size);
}
