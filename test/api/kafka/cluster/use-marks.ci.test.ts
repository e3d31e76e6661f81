import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { renewedMark, usedUntilMs } from "../../../../src/api/kafka/cluster/use-marks.ts";
import { LISTED_TOPICS_MAX } from "../../../../src/api/kafka/limits.ts";
import { mapConcurrently } from "../../../../src/lib/async/map-concurrently.ts";
import type { StreamSettings } from "../../../../src/metadata/commands/command.ts";
import { ok, send, settingsIn } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { type KafkaNode, startKafkaNode } from "../support/nodes.ts";

const MINUTE_MS = 60_000;
const DAY_MS = 1440 * MINUTE_MS;

async function isListed(node: KafkaNode, topic: string): Promise<boolean> {
  using client = await node.connect();
  return (await client.request("Metadata", 12, { topics: null })).topics.some(({ name }) => name === topic);
}

test("a topic that was fetched before a crowd came is still listed after a restart, and its mark is not shown", async () => {
  const directory = mkdtempSync(join(tmpdir(), "pico-marks-"));
  const settings = { ...settingsIn(directory, 1), auth: { isRequired: false, bootstrapToken: null } };
  // The last name of a crowd is the first to be left out.
  const topic = "chat.room.c-0-9999-2";
  const name = `/${topic.replaceAll(".", "/")}`;
  const crowd = Array.from({ length: LISTED_TOPICS_MAX }, (_, at) => `/chat/room/c-0-${at}-1`);
  try {
    {
      await using node = await startKafkaNode(settings);
      const create = (path: string) => ok(null, node.http.pico + path, { method: "PUT" });
      await create(name);
      using client = await node.connect();
      await client.request("Fetch", 12, { topics: [{ topic, partitions: [{ partition: 0, partitionMaxBytes: 1000 }] }] });
      await mapConcurrently(crowd, 256, create);
      await eventually("the topic is marked", () => isListed(node, topic));
    }
    await using node = await startKafkaNode(settings);
    expect(await isListed(node, topic)).toBe(true);
    expect((await send(null, node.http.pico + name, { method: "PUT" })).status).toBe(200);
    using client = await node.connect();
    const configs = await client.request("DescribeConfigs", 4, {
      resources: [{ resourceType: 2, resourceName: topic, configurationKeys: null }],
    });
    const shown = [Bun.inspect(configs, { depth: 10 }), await (await fetch(`${node.http.pico}/_streams${name}`)).text()];
    expect(shown.join()).not.toContain("kafkaUsed");
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}, 120_000);

test("a day of steady use takes a dozen marks, each of which outranks that of a tool that reads the topic once", () => {
  const marks: number[] = [];
  for (let nowMs = 0; nowMs <= DAY_MS; nowMs += MINUTE_MS) {
    const renewed = renewedMark(marks.at(-1) ?? null, { firstAtMs: 0, lastAtMs: nowMs });
    if (renewed !== null) marks.push(renewed);
    const brief = renewedMark(null, { firstAtMs: nowMs, lastAtMs: nowMs });
    if (nowMs > 0) expect(marks.at(-1)).toBeGreaterThan(brief ?? Number.NaN);
  }
  expect(marks.length).toBeLessThanOrEqual(12);
});

test("a brief use renews a mark only once a day, and never makes it earlier", () => {
  const useAt = (atMs: number) => ({ firstAtMs: atMs, lastAtMs: atMs });
  expect(renewedMark(0, useAt(DAY_MS / 2))).toBeNull();
  expect(renewedMark(0, useAt(2 * DAY_MS))).toBe(2 * DAY_MS);
  expect(renewedMark(5 * DAY_MS, useAt(2 * DAY_MS))).toBeNull();
});

test("the stored mark counts for 30 days after its time", () => {
  const settings = { options: { kafkaUsedUntilMs: 7 } } as unknown as StreamSettings;
  expect([usedUntilMs(settings, 29 * DAY_MS), usedUntilMs(settings, 31 * DAY_MS)]).toEqual([7, null]);
});
