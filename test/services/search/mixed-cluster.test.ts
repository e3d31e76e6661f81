/** Searches through an upgraded node, while a node of 0.4.0 owns the stream. */
import { expect, test } from "bun:test";
import { WorkQueue } from "../../../src/lib/async/work-queue.ts";
import { defineOwnerCall } from "../../../src/services/cluster/owner-calls.ts";
import { Search } from "../../../src/services/search/search.ts";
import { record } from "../../support/test-node.ts";
import { PayloadCluster } from "../payloads/payload-cluster.ts";

const RECORD_COUNT = 3;

async function startMixed(cluster: PayloadCluster) {
  const { core: older } = await cluster.start(2, 10);
  await cluster.during(older.cluster.ensure("/orders"));
  await cluster.during(older.cluster.append("/orders", [record("a"), record("b"), record("c")]));
  const { core: upgraded } = await cluster.start(1);
  const { signal } = new AbortController();
  const shared = { clock: cluster.clock, work: new WorkQueue({ monotonicMs: () => 0, soon: queueMicrotask }), stopping: signal };
  // A scan in the form of 0.4.0, which has no omissions. Each is as large as a page, and so ends its request.
  defineOwnerCall({ ...older, ...shared }, "search", async (_, { offset }: { offset: number }) => {
    return { from: offset, next: offset + 1, end: RECORD_COUNT, matches: [], skipped: 0, readBytes: 2 ** 20, matchBytes: 2 ** 20 };
  });
  const search = new Search({ ...upgraded, ...shared });
  return async (terms: object, cursor?: string) => {
    const request = { terms: { header: [], where: [], ...terms }, sinceMs: null, untilMs: null, matchesMax: 10, cursor };
    return (await cluster.during(search.find("/orders", request, undefined, signal))).progress;
  };
}

test("conditions that are joined by and are refused, unlike separate ones", async () => {
  await using cluster = new PayloadCluster();
  const find = await startMixed(cluster);
  const refusal = { code: "unavailable", message: expect.stringContaining("cannot be used yet: node 2 runs an older version") };
  await expect(find({ where: [".a = 1 and .b = 2"] })).rejects.toMatchObject(refusal);
  expect(await find({ where: [".a = 1", '.b = "x and .c"'] })).toMatchObject({ searched: 1 });
});

test("every response says that an older node has compared values, and counts those of earlier ones", async () => {
  await using cluster = new PayloadCluster();
  const find = await startMixed(cluster);
  const terms = { where: [".a = 1"] };
  const message = expect.stringMatching(/^searched up to \d records? by older rules: /);
  let cursor = "";
  for (let count = 1; count <= RECORD_COUNT; count++) {
    const progress = await find(terms, cursor);
    expect(progress).toMatchObject({ skipped: 0, omissions: [{ reason: "older_node", count, message }] });
    cursor = progress.next ?? "";
  }
  expect(await find({ key: "k" })).toMatchObject({ omissions: [] });
});
