import { expect, test } from "bun:test";
import { Value } from "@sinclair/typebox/value";
import { type Activity, ActivityResponse } from "../../../../src/node/admin/schemas/activity.ts";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

const TEXT = { "content-type": "text/plain" };

async function activity(node: MemoryNode, query = ""): Promise<Activity> {
  const response = await fetch(`${node.admin}/admin/activity${query}`);
  expect(response.status).toBe(200);
  const body: unknown = await response.json();
  if (!Value.Check(ActivityResponse, body)) throw new Error(JSON.stringify([...Value.Errors(ActivityResponse, body)].slice(0, 3)));
  return body;
}

/** Sums a counter over all samples. */
function total(
  samples: Activity["samples"],
  member: "appends" | "appendRecords" | "appendBytes" | "reads" | "readRecords" | "readBytes" | "refused" | "failed",
): number {
  return samples.reduce((sum, sample) => sum + sample[member], 0);
}

test("samples count the records and bytes appended and read over both protocols", async () => {
  await using node = await MemoryNode.start();
  for (const base of [node.pico, node.durableStreams]) {
    const stream = `${base}/of-${new URL(base).port}`;
    expect((await fetch(stream, { method: "PUT", headers: TEXT })).status).toBe(201);
    for (const body of ["one", "three"]) expect((await fetch(stream, { method: "POST", headers: TEXT, body })).ok).toBe(true);
    expect(await (await fetch(stream)).text()).toContain("one");
    expect((await fetch(`${stream}-absent`)).status).toBe(404);
  }
  let report = await activity(node);
  while (total(report.samples, "reads") < 2) {
    await Bun.sleep(20);
    report = await activity(node);
  }
  const { samples } = report;
  expect(total(samples, "appends")).toBe(4);
  expect(total(samples, "appendRecords")).toBe(4);
  expect(total(samples, "appendBytes")).toBe(16);
  expect(total(samples, "reads")).toBe(2);
  expect(total(samples, "readRecords")).toBe(4);
  expect(total(samples, "readBytes")).toBe(16);
  expect(total(samples, "refused") + total(samples, "failed")).toBe(0);
  expect(samples.some(({ appendP99Ms, readP50Ms }) => appendP99Ms !== null && readP50Ms !== null)).toBe(true);
  expect(report.backlog.walBytes).toBeGreaterThan(16);
  expect(report.log.appliedIndex).toBeGreaterThan(0);
  expect(report.log.lastAppliedAtMs).toBeGreaterThanOrEqual(report.startedAtMs);
  expect(report.streams).toEqual({ count: 2, open: 2 });
  expect(report.caches.log.entries).toBe(4);
  expect(report.caches.log.hits).toBe(2);

  const last = samples.at(-1)?.atMs ?? 0;
  expect((await activity(node, `?since=${last}`)).samples.every(({ atMs }) => atMs > last)).toBe(true);
  for (const since of ["yesterday", "-1", "01", "1e3", "", "1".repeat(21)]) {
    expect((await fetch(`${node.admin}/admin/activity?since=${since}`)).status).toBe(400);
  }
  // The schema allows 20 digits, including values above 2^64.
  for (const since of ["99999999999999999999", "18446744073709551616", "9007199254740992"]) {
    expect((await fetch(`${node.admin}/admin/activity?since=${since}`)).status).toBe(200);
  }
  expect((await fetch(`${node.admin}/admin/activity`, { method: "POST" })).status).toBe(405);
});

test("each background loop reports its last success", async () => {
  await using node = await MemoryNode.start();
  const names = [
    "answer_proof",
    "balance",
    "cleaner",
    "compaction",
    "erasure",
    "expiry",
    "failover",
    "fence_notice",
    "file_export",
    "final_exports",
    "group_expiry",
    "group_marks",
    "group_outputs",
    "heartbeat",
    "heartbeat_watch",
    "lease",
    "log_tailer",
    "log_truncation",
    "maintenance",
    "overdue_transactions",
    "payload_sweep",
    "queue_holds",
    "removal",
    "retention",
    "schedules",
    "scrub",
    "session_sweep",
    "snapshot",
    "store_watch",
    "subscriptions",
    "table_commits",
    "table_drops",
    "token_expiry",
    "topic_scaling",
    "topic_segments",
    "transactions",
    "transfer_acquire",
    "transfer_release",
    "upload",
    "wal_trim",
  ];
  let { loops } = await activity(node);
  expect(loops.map(({ name }) => name).sort()).toEqual(names);
  // The session sweep runs only every ten seconds, so do not wait for it.
  while (loops.some(({ name, lastSuccessAtMs }) => lastSuccessAtMs === null && name !== "session_sweep")) {
    await Bun.sleep(20);
    loops = (await activity(node)).loops;
  }
  expect(loops.filter(({ failures, lastError }) => failures > 0 || lastError !== null)).toEqual([]);
});

test("live reads are counted while they are open, on both protocols", async () => {
  await using node = await MemoryNode.start();
  const stream = `${node.pico}/live`;
  await fetch(stream, { method: "PUT", headers: TEXT });
  const leave = new AbortController();
  const events = await fetch(`${stream}?live=sse&seq=now`, { signal: leave.signal });
  const poll = fetch(`${node.durableStreams}/live?offset=now&live=long-poll`);
  await eventually(async () => (await activity(node)).readers.parked >= 2);
  expect((await activity(node)).readers).toEqual({ longPoll: 1, sse: 1, parked: 2 });
  await fetch(stream, { method: "POST", headers: TEXT, body: "x" });
  expect((await poll).status).toBe(200);
  leave.abort();
  await events.text().catch(() => "cut");
  await eventually(async () => (await activity(node)).readers.sse === 0);
  expect((await activity(node)).readers).toEqual({ longPoll: 0, sse: 0, parked: 0 });
});
