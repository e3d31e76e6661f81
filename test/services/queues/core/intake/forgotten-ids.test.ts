/** A queue that has no room for all ids or unique names says so. */
import { expect, test } from "bun:test";
import { runProgram } from "../../../../../src/cli/program.ts";
import { FakeProcess } from "../../../../cli/fake-process.ts";
import { collectedLog } from "../../../../support/node-logs.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";

async function withRoomForTwo(cluster, settings) {
  const warnings = [];
  cluster.budgets = { ...cluster.budgets, queueIds: 2 };
  cluster.log = { ...collectedLog, child: () => cluster.log, warn: (message, fields) => warnings.push({ message, ...fields }) };
  return { queue: await JobRequests.create(cluster, settings), warnings };
}

async function sendEachSecond(queue, option, values) {
  for (const value of values) {
    await queue.cluster.clock.advance(1000);
    await queue.post({ [option]: value });
    // The window of an id begins when its job ends.
    if (option === "id") await queue.ackAll();
  }
}

test("ids that are forgotten early are counted and logged once, and shorten the window in the description", async () => {
  await using cluster = new PayloadCluster();
  let { queue, warnings } = await withRoomForTwo(cluster, { deduplicationMs: 60_000 });
  await sendEachSecond(queue, "id", "abcd");
  expect(await queue.describe()).toMatchObject({ deduplicationKeptMs: 1000, forgottenIds: 2 });
  const command = new FakeProcess({ environment: { PICO_ENDPOINT: queue.node.url } });
  await runProgram(["queue", "describe", "jobs"], command);
  expect(command.errorText).toContain("ids are remembered for only 1s instead of 1m");
  await cluster.clock.advance(25_000);
  expect(warnings).toMatchObject([{ message: expect.stringContaining("forgot ids"), queue: "jobs", ids: 2, names: 0 }]);
  queue = await queue.restart();
  expect((await queue.describe()).deduplicationKeptMs).toBeLessThan(30_000);
  await cluster.clock.advance(40_000);
  expect(await queue.describe()).toMatchObject({ deduplicationKeptMs: 60_000, forgottenIds: 0 });
});

test("an id that makes room after its window has passed is not counted", async () => {
  await using cluster = new PayloadCluster();
  const { queue } = await withRoomForTwo(cluster, { deduplicationMs: 1000 });
  await sendEachSecond(queue, "id", "abcd");
  expect(await queue.describe()).toMatchObject({ deduplicationKeptMs: 1000, forgottenIds: 0 });
});

test("a unique name is counted only if its job still waits", async () => {
  await using cluster = new PayloadCluster();
  const { queue, warnings } = await withRoomForTwo(cluster, {});
  await queue.cancel(await queue.post({ unique: "cancelled" }));
  await sendEachSecond(queue, "unique", "ab");
  expect(await queue.describe()).toMatchObject({ deduplicationKeptMs: 300_000, forgottenIds: 1 });
  await cluster.clock.advance(15_000);
  expect(warnings).toMatchObject([{ ids: 0, names: 1 }]);
});
