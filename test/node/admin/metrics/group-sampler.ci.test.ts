import { expect, test } from "bun:test";
import { unavailable } from "../../../../src/lib/errors.ts";
import { SAMPLE_INTERVAL_MS, SAMPLED_MAX } from "../../../../src/node/admin/metrics/coordinator-sampler.ts";
import { GroupSampler, type SampledCore } from "../../../../src/node/admin/metrics/group-sampler.ts";
import { STATE_STREAM } from "../../../../src/services/streams/stream-service.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { startMemoryCore } from "../../../support/memory-core.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { record } from "../../../support/test-node.ts";

async function pass(clock: ManualClock, ms: number) {
  for (let passed = 0; passed <= ms; passed += 1000) await clock.advance(1000);
}

test("a group without members keeps its lag, and sampling does not renew the TTL of its stream", async () => {
  const clock = new ManualClock();
  const core = await startMemoryCore(clock);
  const sampler = new GroupSampler(clock, silentLog, () => core);
  sampler.start();
  const stream = { name: "/jobs", contentType: "text/plain", ttlSeconds: 120n, expiresAtMs: null, isClosed: false, fork: null };
  await settled(core.streams.create({ ...stream, records: ["a", "b", "c"].map((body) => record(body)) }));
  await settled(core.groups.commit("workers", [{ unit: "/jobs", position: 1, metadata: null, streamId: null }], null));
  await pass(clock, 90_000);
  const groups = [{ group: "workers", memberCount: 0, isLive: false, lag: 2 }];
  expect(sampler.latest).toEqual({ groups, isTruncated: false, unresponsiveCount: 0 });
  await pass(clock, 60_000);
  expect(core.metadata.view.streamByName("/jobs")).toBeNull();
  await settled(core.groups.delete("workers"));
  await pass(clock, SAMPLE_INTERVAL_MS);
  expect(sampler.latest.groups).toEqual([]);
  sampler.stop();
});

test("only a bounded number of this node's idle groups are sampled, and an unknown lag is not reported as a smaller one", async () => {
  const names = ["elsewhere", "moving", "partial", ...Array.from({ length: SAMPLED_MAX }, (_, at) => `z${at}`)];
  const describe = async (group: string) => {
    if (group === "moving") throw unavailable("it is moving");
    return { members: [{}], units: [{ lag: 2 }, { lag: group === "partial" ? null : 3 }] };
  };
  const core = {
    isReady: true,
    router: { route: (name: string) => ({ kind: name.endsWith("elsewhere") ? "elsewhere" : "here" }) },
    groups: { describe, byUse: async () => ({ live: [], idle: names }) },
  } as unknown as SampledCore;
  const clock = new ManualClock();
  const sampler = new GroupSampler(clock, silentLog, () => core);
  sampler.start();
  await pass(clock, SAMPLE_INTERVAL_MS);
  sampler.stop();
  const { groups, isTruncated } = sampler.latest;
  expect(groups.slice(0, 2)).toEqual([
    { group: "partial", memberCount: 1, isLive: true, lag: null },
    { group: "z0", memberCount: 1, isLive: true, lag: 5 },
  ]);
  expect([groups.length, isTruncated, sampler.latest.unresponsiveCount]).toEqual([SAMPLED_MAX - 2, true, 2]);
});

test("the records of partitions without a commit are summed apart from the lag, unless the sum would be incomplete", async () => {
  const withoutCommit = [500, 20].map((recordsWithoutCommit) => ({ lag: 0, recordsWithoutCommit }));
  const describe = async (group: string) => ({ members: [{}], units: [...withoutCommit, { lag: group === "partial" ? null : 3 }] });
  const core = {
    isReady: true,
    router: { route: () => ({ kind: "here" }) },
    groups: { describe, byUse: async () => ({ live: ["latest", "partial"], idle: [] }) },
  } as unknown as SampledCore;
  const clock = new ManualClock();
  const sampler = new GroupSampler(clock, silentLog, () => core);
  sampler.start();
  await pass(clock, SAMPLE_INTERVAL_MS);
  sampler.stop();
  expect(sampler.latest.groups).toEqual([
    { group: "latest", memberCount: 1, isLive: true, lag: 3, recordsWithoutCommit: 520 },
    { group: "partial", memberCount: 1, isLive: true, lag: null },
  ]);
});

test("a group without members is live for as long as it keeps committing", async () => {
  const clock = new ManualClock();
  const core = await startMemoryCore(clock);
  const sampler = new GroupSampler(clock, silentLog, () => core);
  sampler.start();
  await settled(core.streams.create({ ...STATE_STREAM, name: "/jobs", records: ["a", "b", "c"].map((body) => record(body)) }));
  for (const position of [1, 2]) {
    await settled(core.groups.commit("assign", [{ unit: "/jobs", position, metadata: null, streamId: null }], null));
    await pass(clock, 70_000);
  }
  expect(sampler.latest.groups).toEqual([{ group: "assign", memberCount: 0, isLive: true, lag: 1 }]);
  await pass(clock, 600_000);
  expect(sampler.latest.groups).toEqual([{ group: "assign", memberCount: 0, isLive: false, lag: 1 }]);
  sampler.stop();
}, 180_000);
