/** `POST /schedules/{name}/run`, and the client and the command that use it. */
import { expect, test } from "bun:test";
import { runProgram } from "../../../../src/cli/program.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { SUBJECT_HEADER } from "../../../../src/domain/auth/subject-header.ts";
import { FakeProcess } from "../../../cli/fake-process.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { AUTH, ok, ROOT, statusOf } from "../../auth/secure-cluster.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";

const SCHEDULE = "/schedules/nightly";
const EVERY_MS = 10_000;
const DAILY = { everyMs: 86_400_000 };

async function scheduledQueue(cluster: PayloadCluster, settings = {}, job = {}): Promise<JobRequests> {
  const queue = await JobRequests.create(cluster, { deduplicationMs: 0, ...settings });
  await queue.call("PUT", SCHEDULE, { everyMs: EVERY_MS, body: "digest", ...job });
  return queue;
}

async function run(queue: JobRequests, query = ""): Promise<string> {
  return (await queue.call("POST", `${SCHEDULE}/run${query}`)).ref;
}

test("a run sends the job of a tick, changes no tick, and becomes the last run", async () => {
  await using cluster = new PayloadCluster();
  const queue = await scheduledQueue(cluster, {}, { key: "k", headers: [{ name: "team", value: "sales" }] });
  const before = await queue.call("GET", SCHEDULE);
  const ref = await run(queue);
  expect(await queue.call("GET", SCHEDULE)).toEqual(before);
  const manual = await queue.receiveOne();
  await queue.settle({ ack: [manual.receipt] });
  expect((await queue.call("GET", SCHEDULE)).lastRun).toMatchObject({ ref, outcome: "succeeded" });

  await cluster.clock.advance(EVERY_MS);
  const tick = await queue.receiveOne();
  expect(tick.headers).toContainEqual({ name: "pico-scheduled-at", value: String(before.nextTimesMs[0]) });
  const differing = ["pico-scheduled-at", "pico-message-id"];
  const headers = tick.headers.map(({ name, value }) => ({ name, value: differing.includes(name) ? expect.any(String) : value }));
  expect(manual).toMatchObject({ ref, body: "digest", key: "k", headers });
});

test("a repeat gets the same job, also after another run, the job's end and a crash", async () => {
  await using cluster = new PayloadCluster();
  let queue = await scheduledQueue(cluster, {}, DAILY);
  const [ref, twin] = await Promise.all([run(queue, "?id=a"), run(queue, "?id=a")]);
  const others = [await run(queue), await run(queue)];
  expect(await queue.fates(ref, ...others)).toEqual(["ready", "ready", "ready"]);
  expect((await queue.describe()).ready).toBe(3);
  await queue.ackAll();
  await cluster.clock.advance(60_000);
  queue = await queue.restart();
  expect([twin, await run(queue, "?id=a")]).toEqual([ref, ref]);
  expect(await queue.refsReceived()).toEqual([]);
});

test("in a paused queue the job waits, and a unique name keeps it from piling up with others", async () => {
  await using cluster = new PayloadCluster();
  const queue = await scheduledQueue(cluster, { paused: true }, { headers: [{ name: "pico-unique", value: "nightly" }] });
  const [first, second] = [await run(queue), await run(queue)];
  await cluster.clock.advance(EVERY_MS);
  expect(await queue.refsReceived()).toEqual([]);
  await queue.call("PATCH", "", { paused: false });
  expect(await queue.refsReceived()).toEqual([first]);
  expect(await queue.job(second)).toMatchObject({ outcome: "duplicate", duplicateOf: first });
});

test("in an ordered queue it waits for the running tick", async () => {
  await using cluster = new PayloadCluster();
  const queue = await scheduledQueue(cluster, { ordered: true }, { key: "k" });
  await cluster.clock.advance(EVERY_MS);
  const { receipt } = await queue.receiveOne();
  const ref = await run(queue);
  expect(await queue.refsReceived()).toEqual([]);
  await queue.settle({ ack: [receipt] });
  expect(await queue.refsReceived()).toEqual([ref]);
});

test.each([
  ["/schedules/night/run", 404, 'no schedule \\"night\\"'],
  [`${SCHEDULE}/run?id=a:b`, 400, "expected 1 to 64 letters"],
  [`${SCHEDULE}/run?Id=a`, 400, "Id"],
])("POST %s gets %d, and sends nothing", async (path, status, text) => {
  await using cluster = new PayloadCluster();
  const queue = await scheduledQueue(cluster);
  const response = await queue.fetch("POST", path);
  expect([response.status, await response.text()]).toEqual([status, expect.stringContaining(text)]);
  expect(await queue.refsReceived()).toEqual([]);
});

test.each([1, 8])("the client sends one job to a source with %d partitions, although a response is lost", async (partitions) => {
  await using node = await MemoryNode.start();
  let lostCount = 0;
  const losing = async (url, init) => {
    const response = await fetch(url, init);
    if (String(url).includes("/run") && lostCount++ < 3) throw new TypeError("the connection was reset");
    return response;
  };
  const client = new PicoClient({ url: node.pico, seams: { fetch: losing } });
  if (partitions > 1) await client.topic("/jobs").create({ partitions });
  const queue = client.queue("jobs");
  await queue.create({ deduplicationMs: 0 });
  await queue.schedule("nightly", 1, DAILY);
  const ref = await queue.runSchedule("nightly");
  expect([lostCount, (await queue.describe()).ready, (await queue.job(ref).describe()).state]).toEqual([4, 1, "ready"]);
});

test("the command prints the job's reference", async () => {
  await using node = await MemoryNode.start();
  const queue = new PicoClient({ url: node.pico }).queue("jobs");
  await queue.create();
  await queue.schedule("nightly", 1, DAILY);
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico } });
  expect(await runProgram(["queue", "run-schedule", "jobs", "nightly"], self)).toBe(0);
  expect(self.outputText).toBe(`${(await queue.receive())[0]?.ref}\n`);
  expect(await runProgram(["queue", "run-schedule", "jobs", "weekly"], self)).not.toBe(0);
  expect(self.errorText).toContain('no schedule "weekly"');
});

test("a signed token sends the job in its own name, and the job counts against a token's limit", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const root = new PicoClient({ url: node.pico, token: ROOT });
  const queueOf = async (subject: string) => {
    const { token } = await root.sign({ streams: ["/jobs"], ops: ["read", "create", "append"], subject });
    return new PicoClient({ url: node.pico, token }).queue("jobs");
  };
  await root.queue("jobs").create();
  await (await queueOf("ada")).schedule("nightly", "x".repeat(60_000), DAILY);
  await (await queueOf("grace")).runSchedule("nightly");
  await root.queue("jobs").runSchedule("nightly");
  const headers = (await root.queue("jobs").receive({ max: 2 })).flatMap((job) => job.headers);
  expect(headers.filter(({ name }) => name === SUBJECT_HEADER).map(({ value }) => String(Buffer.from(value)))).toEqual(["grace", "ada"]);

  const scope = { audiences: ["pico"], ops: ["read", "create", "append"], streams: [{ exact: "/jobs" }] };
  const body = { id: "limited", scope, limits: { appendBytesPerSec: 1024 } };
  const { token } = await ok(ROOT, `${node.admin}/admin/tokens`, { method: "POST", body });
  const runLimited = () => statusOf(token, `${node.pico}/_sys/queues/jobs${SCHEDULE}/run`, { method: "POST" });
  const statuses = new Set<number>();
  for (let count = 0; count < 10; count++) statuses.add(await runLimited());
  expect([...statuses]).toEqual([201, 429]);
});
