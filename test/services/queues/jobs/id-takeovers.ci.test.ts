/** A takeover of a dead job's id stands, whatever becomes of that job or of the one that has taken it. */
import { expect, test } from "bun:test";
import { formatCopyId, MOVE_HEADERS, SQS_ID_HEADER } from "../../../../src/wire/jobs.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { deadJob, kill, rerun } from "../recovery/dead-jobs.ts";

const WINDOW_MS = 60_000;
const SETTINGS = { deduplicationMs: WINDOW_MS, leaseMs: 12 * HOUR_MS };

const retry = (queue, ref) => queue.call("POST", `/messages/${ref}/retry`);
const ENDS = {
  dies: (queue, job) => kill(queue, job),
  "is cancelled": (queue, { ref }) => queue.cancel(ref),
  succeeds: (queue, { receipt }) => queue.settle({ ack: [receipt] }),
};

test.each([
  ["retried", "dies", retry],
  ["retried", "is cancelled", retry],
  ["retried", "succeeds", retry],
  ["rerun", "dies", rerun],
])("the window of the newer job's success stays if the old job is %s, and %s", async (_, end, bringBack) => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const old = await deadJob(queue, [], { id: "a" });
  await cluster.skip(2 * WINDOW_MS);
  await queue.post({ id: "a" });
  await queue.ackAll();
  await bringBack(queue, old.ref);
  await ENDS[end](queue, await queue.receiveOne());
  queue = await queue.restart();
  await cluster.clock.advance(10);
  expect(await queue.fates(await queue.post({ id: "a" }))).toEqual(["duplicate"]);
  await cluster.skip(WINDOW_MS);
  expect(await queue.fates(await queue.post({ id: "a" }))).toEqual(["ready"]);
});

test("a redrive of all skips the newer letter once the older job has run again", async () => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster, SETTINGS);
  const older = await deadJob(queue, [], { id: "a" });
  await cluster.clock.advance(10);
  await deadJob(queue, [], { id: "a" });
  await cluster.clock.advance(10);
  await retry(queue, older.ref);
  await queue.ackAll();
  queue = await queue.restart();
  expect(await queue.call("POST", "/redrive")).toMatchObject({ redriven: 0, skipped: 1 });
});

test("the id no longer leads to the dead job once a newer one has been cancelled in the backlog", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  await deadJob(queue, [], { id: "a" });
  for (let page = 0; page < 12; page++) await queue.sendAll(Array(1000).fill("backlog"));
  await cluster.clock.advance(10);
  await queue.cancel(await queue.post({ id: "a" }));
  expect(await queue.refOf("a")).toBeNull();
});

test("a job that SQS's move task has copied keeps the protection of its id", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const headers = [
    { name: SQS_ID_HEADER, value: "m" },
    { name: MOVE_HEADERS.firstRef, value: "abc-0-0-1" },
    { name: MOVE_HEADERS.firstMessageId, value: "a" },
  ];
  const copy = await deadJob(queue, [], { id: formatCopyId(9, 0, 1), headers });
  await cluster.clock.advance(10);
  const newer = await queue.post({ id: "a" });
  expect(await queue.errorOf("POST", `/messages/${copy.ref}/retry`)).toContain(`while the unfinished job ${newer} has its id`);
  await queue.ackAll();
  expect(await queue.call("POST", "/redrive")).toMatchObject({ redriven: 0, skipped: 1 });
});

test("the lookup of a dead letter says that another job has taken its id", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, SETTINGS);
  const lookUp = (ref) => queue.call("GET", `/messages/${ref}`);
  const older = await deadJob(queue, [], { id: "a" });
  expect(await lookUp(older.ref)).not.toHaveProperty("isIdTakenOver");
  await cluster.clock.advance(10);
  const newer = await deadJob(queue, [], { id: "a" });
  expect(await lookUp(older.ref)).toMatchObject({ state: "dead", isIdTakenOver: true });
  expect(await lookUp(newer.ref)).not.toHaveProperty("isIdTakenOver");
});
