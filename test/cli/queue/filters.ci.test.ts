/** The filters of `pico queue`, and of the client that it uses. */
import { afterAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { OutputClosed } from "../../../src/cli/framework/program-process.ts";
import { runProgram } from "../../../src/cli/program.ts";
import { MatchChanger } from "../../../src/cli/queue/filters/change-matches.ts";
import { oldestFirst } from "../../../src/cli/queue/filters/finished-order.ts";
import { PicoClient, type PicoQueue } from "../../../src/client/index.ts";
import { QueueJobs } from "../../../src/services/queues/service/job-service.ts";
import { OVERRIDES_MAX } from "../../../src/services/queues/state/entries/offset-overrides.ts";
import { type FaultRule, PASS } from "../../client/case-stage.ts";
import { FaultProxy } from "../../client/fault-proxy.ts";
import { PayloadCluster } from "../../services/payloads/payload-cluster.ts";
import { JobRequests } from "../../services/queues/job-requests.ts";
import { Family } from "../../services/queues/workflows/children/family.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { FakeProcess } from "../fake-process.ts";

setDefaultTimeout(120_000);

const HOUR_MS = 3_600_000;
const node = await MemoryNode.start();
const client = new PicoClient({ url: node.pico });
afterAll(() => node[Symbol.asyncDispose]());

/** Sends Ctrl-C to the latest command. */
let interrupt = (): void => {};

function pico(line: string, rule?: FaultRule, overrides?: object) {
  return picoAt(node.pico, line, rule, overrides);
}

async function picoAt(url: string, line: string, rule: FaultRule = () => PASS, overrides: object = {}) {
  const proxy = await FaultProxy.start(url, rule);
  const onStopSignal = (listener: () => void): void => {
    interrupt = listener;
  };
  const self = Object.assign(new FakeProcess({ environment: { PICO_ENDPOINT: proxy.url } }), { onStopSignal }, overrides);
  const exitCode = await runProgram(["queue", ...line.split(" ")], self).finally(() => proxy.close());
  const refs = [...(self.outputText.match(/^\S+/gm) ?? [])];
  return { exitCode, output: self.outputText, refs, errors: self.errorText, requestCount: proxy.requests.length };
}

async function create(name: string, settings: object = {}): Promise<PicoQueue> {
  const queue = client.queue(name);
  await queue.create({ leaseMs: HOUR_MS, ...settings });
  return queue;
}

async function rejectAll(queue: PicoQueue): Promise<void> {
  await queue.settle({ reject: (await queue.receive({ max: 100 })).map(({ receipt }) => ({ receipt, error: "bad" })) });
}

/** The three dead letters have one key, so a redrive takes them in turn. */
async function createWithLetters(name: string) {
  const queue = await create(name);
  const refs = await Promise.all([7, 8, 7].map((shop) => queue.send({ shop }, { key: "anna" })));
  await rejectAll(queue);
  return { queue, refs };
}

/** Makes the server begin only the first change of each request, as if its time were up. */
function oneChangePerRequest() {
  const { changeMany } = QueueJobs.prototype;
  return spyOn(QueueJobs.prototype, "changeMany").mockImplementation(function (this: QueueJobs, changes) {
    return changeMany.call(this, changes.slice(0, 1));
  });
}

function isChange(target: string): boolean {
  return /\/(cancels|retries)$/.test(target);
}

test("the lists take each filter, and say what they have skipped and where else to look", async () => {
  const { queue, refs } = await createWithLetters("listed");
  const wanted = await queue.send({ shop: 8, name: "A&B" }, { id: "first", key: "ben", headers: [{ name: "region", value: "eu" }] });
  await queue.send(Buffer.from("plain"));
  for (const filter of ["--id first", "--key ben", "--text a&b", "--header region=eu", "--where .name~a --where .shop=8"]) {
    expect((await pico(`jobs listed ${filter}`)).refs).toEqual([wanted]);
  }
  expect(await pico("jobs listed --where .shop=8")).toMatchObject({
    refs: [wanted, refs[1]],
    errors: expect.stringContaining("among the ready jobs, the filter skipped 1 record: the body is not JSON"),
  });
  expect(JSON.parse((await pico("dead listed --where .shop=8 --json")).output).ref).toBe(refs[1]);
  expect((await pico("jobs listed --text shop=8")).errors).toMatch(/add --state done.*use --where '?.shop=8/s);
  await pico("set listed --keep-finished 0");
  expect(await pico("jobs listed --state done --id first")).toMatchObject({
    exitCode: 1,
    errors: expect.stringContaining("pico queue set listed --finished-jobs /listed/finished"),
  });
});

test("the client refuses a filter without a value, and by default warns once of the jobs that it has skipped", async () => {
  const queue = await create("checked");
  for (const filters of [{ id: undefined }, { key: "" }, { text: 7 }, { where: [] }, { header: ["a", null] }]) {
    for (const list of [queue.jobs(filters), queue.deadLetters(filters)]) await expect(list.next()).rejects.toThrow(/the filter \w+ is/);
  }
  await expect(queue.jobs({ id: "a", wher: ".a=1" }).next()).rejects.toThrow("no option");
  for (const body of ["plain", '{"shop":7}', "plain", '{"shop":7}']) await queue.send(Buffer.from(body));
  using warn = spyOn(console, "warn").mockReturnValue();
  expect(await Array.fromAsync(queue.jobs({ where: ".shop = 7", pageSize: 1 }))).toHaveLength(2);
  expect(warn.mock.calls).toEqual([[expect.stringContaining("skipped 2 records")]]);
});

test("a command with a doubtful selection changes nothing", async () => {
  const { queue, refs } = await createWithLetters("doubtful");
  for (const flags of [
    "",
    " --state dead",
    " --key=",
    " --state ready --state dead --key anna",
    " --text x --text shop",
    " --where .shop!=",
    ` ${refs[0]} --key anna`,
  ]) {
    expect((await pico(`cancel doubtful${flags}`)).exitCode).not.toBe(0);
  }
  expect((await pico("redrive doubtful --where=")).exitCode).not.toBe(0);
  expect(await queue.describe()).toMatchObject({ dead: 3 });
});

test("a redrive takes each match once and in its key's order, although the jobs die again", async () => {
  const { queue, refs } = await createWithLetters("redriven");
  using _ = oneChangePerRequest();
  const result = await pico("redrive redriven --where .shop=7", () => rejectAll(queue).then(() => PASS));
  expect(result).toMatchObject({ exitCode: 0, refs: [refs[0], refs[2]], errors: "redriven=2\n" });
  expect(await queue.describe()).toMatchObject({ ready: 1, dead: 2 });
});

test("a redrive starts none of its letters in an ordered dead-letter queue", async () => {
  const { queue } = await createWithLetters("ordered-letters");
  const letters = await create("ordered-letters-dead", { source: (await queue.describe()).deadLetters, ordered: true, trim: true });
  const first = await letters.receive();
  expect(first).toHaveLength(1);
  await letters.settle({ retry: first.map(({ receipt }) => ({ receipt, delayMs: HOUR_MS })) });
  const received: unknown[] = [];
  using _ = oneChangePerRequest();
  const { errors } = await pico("redrive ordered-letters --text shop", async ({ target }) => {
    if (isChange(target)) received.push(...(await letters.receive()));
    return PASS;
  });
  expect([errors, received.length]).toEqual(["redriven=3\n", 0]);
});

test("a redrive does not wake a job that someone else has redriven meanwhile", async () => {
  const { queue, refs } = await createWithLetters("raced");
  const { errors } = await pico("redrive raced --where .shop=8", async ({ target }) => {
    if (!isChange(target)) return PASS;
    await queue.job(refs[1]).retry();
    await queue.settle({ snooze: (await queue.receive()).map(({ receipt }) => ({ receipt, delayMs: HOUR_MS })) });
    return PASS;
  });
  expect(errors).toBe("redriven=0\npico: 1 of 1 matching jobs were no longer dead\n");
  expect(await queue.describe()).toMatchObject({ delayed: 1 });
});

test("a cancel finds a job whose delay ends between the lists of two states, and goes on if its output is closed", async () => {
  const { queue, refs } = await createWithLetters("cancelled");
  const waking = await queue.send({ shop: 7 }, { delayMs: HOUR_MS });
  const result = await pico("cancel cancelled --where .shop=7", async ({ target }) => {
    if (target.includes("state=leased")) await queue.job(waking).retry();
    return PASS;
  });
  expect([result.refs.sort(), result.errors]).toEqual([[refs[0], refs[2], waking], "cancelled=3\n"]);

  await Promise.all(Array.from({ length: 40 }, () => queue.send({ shop: 8 })));
  const output = { write: () => Promise.reject(new OutputClosed()) };
  expect((await pico("cancel cancelled --state ready --where .shop=8", undefined, { output })).errors).toBe("cancelled=40\n");
  expect(await queue.describe()).toMatchObject({ ready: 0, delayed: 0, dead: 1 });
});

test.each([
  ["lost-any", ""],
  ["lost-dead", " --state dead"],
])("a cancel counts and prints a job whose response was lost: %s", async (name, flags) => {
  const { refs } = await createWithLetters(name);
  let cancelCount = 0;
  const result = await pico(`cancel ${name} --where .shop=8${flags}`, ({ method }) =>
    method !== "GET" && ++cancelCount === 1 ? { kind: "lose-answer" } : PASS,
  );
  expect(result).toMatchObject({ refs: [refs[1]], errors: expect.stringMatching(/cancelled=1\n$/) });
});

test("a redrive without a filter is retried for as long as --retry-sec says, and prints its whole count", async () => {
  await createWithLetters("slow");
  const gatewayTimeout = { kind: "answer", status: 504 } as const;
  const result = await pico("redrive slow --retry-sec 100", (_, index) => {
    if (index < 5) return gatewayTimeout;
    return index === 5 ? { kind: "lose-answer" } : PASS;
  });
  expect(result).toMatchObject({ exitCode: 0, errors: expect.stringMatching(/redriven=3\n$/) });
});

test("a cancel with --state leaves a job that has left that state just before the request arrives", async () => {
  const { queue, refs } = await createWithLetters("revived");
  const result = await pico("cancel revived --state dead --where .shop=7", async ({ target }) => {
    if (isChange(target)) await queue.job(refs[0]).retry();
    return PASS;
  });
  expect(result).toMatchObject({ refs: [refs[2]], errors: "cancelled=1\npico: 1 of 2 matching jobs were no longer dead\n" });
  await pico("cancel revived --state ready --where .shop=7", async ({ method }) => {
    if (method !== "GET") await queue.receive();
    return PASS;
  });
  expect(await queue.describe()).toMatchObject({ leased: 1, dead: 1 });
});

test("a command changes nothing if more jobs match than a queue can change singly, and they are not paused", async () => {
  const { refs } = await createWithLetters("flooded");
  const messages = Array.from({ length: OVERRIDES_MAX + 1 }, (_, at) => ({ ref: refs[0].replace(/-0-0-/, `-0-${at}-`), state: "done" }));
  const page = { kind: "answer", status: 200, body: JSON.stringify({ messages, filtered: true, omissions: [] }) } as const;
  const { errors } = await pico("cancel flooded --state dead --key anna", ({ target }) => (target.includes("/messages?") ? page : PASS));
  expect(errors).toMatch(/^cancelled=0\n.*more than 100,000 jobs match/);
});

/** Cancels the jobs of the key `anna` in batches of three. */
async function cancelInBatches(name: string, rule: FaultRule = () => PASS) {
  const proxy = await FaultProxy.start(node.pico, rule);
  const self = new FakeProcess();
  const selection = { change: "cancelled", filters: { key: "anna" }, state: null } as const;
  const changer = new MatchChanger(self, new PicoClient({ url: proxy.url }).queue(name), selection, 3);
  const failure = await changer.run().then(() => null, String);
  await proxy.close();
  return { failure, errors: self.errorText };
}

async function createWithBacklog(name: string, settings: object): Promise<PicoQueue> {
  const queue = await create(name, settings);
  await Promise.all(Array.from({ length: 10 }, (_, at) => queue.send(at, { key: "anna" })));
  return queue;
}

test("more jobs than fit one batch are cancelled while their key is paused, and none of them starts", async () => {
  const queue = await createWithBacklog("tenant", { fair: true, keyConcurrencyMax: 1 });
  await queue.receive();
  await queue.pauseKey("ben", HOUR_MS);
  expect(await cancelInBatches("tenant")).toEqual({
    failure: expect.stringContaining("run pico queue pause-key tenant anna --for 1h"),
    errors: "cancelled=0\n",
  });
  await queue.pauseKey("anna", HOUR_MS);
  const other = await queue.send(1, { key: "carl" });
  const started = [];
  const result = await cancelInBatches("tenant", async () => {
    started.push(...(await queue.receive()).map(({ ref }) => ref));
    return PASS;
  });
  expect(result).toEqual({ failure: null, errors: "cancelled=10\n" });
  expect(started).toEqual([other]);
  expect(await queue.describe()).toMatchObject({ ready: 0, leased: 1 });
});

test("a queue that does not track keys must itself be paused for a cancel in batches", async () => {
  await createWithBacklog("keyless", {});
  expect((await cancelInBatches("keyless")).failure).toContain("pico queue pause keyless");
  expect(await pico("pause keyless")).toMatchObject({ exitCode: 0 });
  expect(await cancelInBatches("keyless")).toEqual({ failure: null, errors: "cancelled=10\n" });
});

test("a cancel in batches stops when the pause has ended", async () => {
  const queue = await createWithBacklog("resumed", { fair: true });
  await queue.pauseKey("anna", HOUR_MS);
  const result = await cancelInBatches("resumed", async ({ target }) => {
    if (target.includes("/withheld")) await queue.resumeKey("anna");
    return PASS;
  });
  expect(result).toEqual({
    failure: expect.stringContaining("only while they are paused"),
    errors: "cancelled=3\npico: 7 of 10 matching jobs had not been reached when the command stopped\n",
  });
});

test("an interrupt waits for the request in progress, and prints what was done", async () => {
  const { queue, refs } = await createWithLetters("interrupted");
  using _ = oneChangePerRequest();
  const result = await pico("redrive interrupted --key anna", ({ method, target }) => {
    if (method === "POST" && !/\/(abandoned|withheld)/.test(target)) interrupt();
    return PASS;
  });
  const errors = "redriven=1\npico: 2 of 3 matching jobs had not been reached when the command stopped\n";
  expect(result).toMatchObject({ exitCode: 130, refs: [refs[0]], errors });
  expect(await queue.describe()).toMatchObject({ ready: 1, dead: 2 });
});

test("a failure stops the command, which prints what was done", async () => {
  const { refs } = await createWithLetters("failing");
  const conflict = { kind: "answer", status: 409, body: '{"error":"conflict","message":"no room"}' } as const;
  using changes = oneChangePerRequest();
  const result = await pico("redrive failing --key anna", () => (changes.mock.calls.length > 0 ? conflict : PASS));
  expect(result).toMatchObject({ exitCode: 1, refs: [refs[0]] });
  expect(result.errors).toMatch(/^redriven=1\n.*2 of 3 matching jobs were not redriven, because the request failed\n.*no room/);
});

test("a refusal after a lost response does not claim that the jobs were left alone", async () => {
  await createWithLetters("unsure");
  const forbidden = { kind: "answer", status: 403, body: '{"error":"permission_denied","message":"no right"}' } as const;
  let count = 0;
  const { exitCode, errors } = await pico("cancel unsure --key anna", ({ target }) => {
    if (!isChange(target)) return PASS;
    return ++count === 1 ? { kind: "lose-answer" } : forbidden;
  });
  expect(exitCode).not.toBe(0);
  expect(errors).toMatch(/^cancelled=0\npico: 3 of 3 matching jobs may not have been cancelled/m);
});

test("a redrive whose response was lost counts its own jobs, and not one that someone has discarded", async () => {
  const { queue, refs } = await createWithLetters("lost-redrive");
  let count = 0;
  const result = await pico("redrive lost-redrive --key anna", async ({ target }) => {
    if (!isChange(target) || ++count > 1) return PASS;
    await queue.job(refs[1]).cancel();
    return { kind: "lose-answer" };
  });
  expect(result.refs).toEqual([refs[0], refs[2]]);
  expect(result.errors).toEndWith("redriven=2\npico: 1 of 3 matching jobs were no longer dead\n");
});

test("a redrive leaves a job that has died again since it was listed", async () => {
  const { queue, refs } = await createWithLetters("died-again");
  const { errors } = await pico("redrive died-again --where .shop=8", async ({ target }) => {
    if (!isChange(target)) return PASS;
    await eventually("the job has a later time of death", async () => {
      await queue.job(refs[1]).retry();
      await rejectAll(queue);
      return new Set(await Array.fromAsync(queue.deadLetters(), ({ deadAtMs }) => deadAtMs)).size > 1;
    });
    return PASS;
  });
  expect(errors).toBe("redriven=0\npico: 1 of 1 matching jobs had been redriven meanwhile, and have died again\n");
});

test("more jobs than fit one request are redriven in their order, listed and cancelled, each with at most 20 requests", async () => {
  // This node's clock stands still, so no request runs out of time.
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await queue.sendAll(Array(1100).fill({ key: "anna", body: "a" }));
  const refs = (await Array.fromAsync(new PicoClient({ url: queue.node.url }).queue(queue.name).jobs())).map(({ ref }) => ref);
  expect(refs).toHaveLength(1100);
  for (let round = 0; round < 2; round++) await queue.rejectAll();
  for (const line of [`redrive ${queue.name} --key anna`, `jobs ${queue.name}`, `cancel ${queue.name} --key anna`]) {
    const result = await picoAt(queue.node.url, line);
    expect(result).toMatchObject({ exitCode: 0, refs });
    expect(result.requestCount).toBeLessThanOrEqual(20);
  }
  expect(await queue.call("GET", "")).toMatchObject({ ready: 0, dead: 0 });
});

test("a cancel counts and prints the matching children that the cancel of their parent has ended first", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { leaseMs: HOUR_MS });
  const family = new Family(cluster, queue, queue);
  await queue.post({ key: "anna" });
  const parent = await queue.receiveOne();
  const children: string[] = [];
  for (let count = 0; count < 3; count++) children.push(await family.sendChild(parent, { key: "anna", delayMs: HOUR_MS }));
  await family.store(parent, family.callOf(children));
  await family.sleep(parent);
  using changes = oneChangePerRequest();
  const result = await picoAt(queue.node.url, `cancel ${queue.name} --key anna`, async () => {
    if (changes.mock.calls.length > 0) await family.untilCleaned();
    return PASS;
  });
  expect(result).toMatchObject({ exitCode: 0, refs: [parent.ref, ...children], errors: "cancelled=4\n" });
});

test("with --state done, the filters apply to this queue's finished jobs as they were sent", async () => {
  const queue = await create("orders", { finishedJobs: "/finished" });
  const other = await create("refunds", { finishedJobs: "/finished" });
  const body = '{"order":9007199254740993,"the items":[{"name":"tea and jam"}]}';
  const options = { id: "first", key: "anna", headers: [{ name: "region", value: "eu" }], output: true };
  const wanted = await queue.send(Buffer.from(body), options);
  const plain = await queue.send(Buffer.from("plain text"));
  await queue.send("x".repeat(1_100_000));
  await other.send(Buffer.from(body), options);
  for (const each of [queue, other]) await each.work(() => "paid", { untilEmpty: true });
  await eventually(
    "the ends are appended",
    async () => (await Array.fromAsync(client.topic("/finished").records({ live: "off" }))).length === 4,
  );

  const find = (filter: string) => pico(`jobs orders --state done ${filter}`);
  for (const filter of [
    "--id first",
    "--key anna --since 1d",
    "--text JAM",
    "--header region",
    '--where .order>1&&."the\\u0020items"[0].name~"tea"',
  ]) {
    expect((await find(filter)).refs).toEqual([wanted]);
  }
  expect(JSON.parse((await find("--id first --json")).output)).toMatchObject({ ref: wanted, outcome: "succeeded", body, result: "paid" });
  expect((await find("--text plain")).output).toStartWith(`${plain}\tdone\t1\t-\t-\tplain text\tsucceeded\t`);
  for (const filter of ["--text succeeded", "--text message-id", "--where .attempts=1"]) {
    expect(await find(filter)).toMatchObject({
      output: "",
      errors: expect.stringMatching(/1 record: .* was not kept.*no job in \/finished/s),
    });
  }
  expect((await find("--id first --since 2999-01-01T00:00:00Z")).output).toBe("");
  expect((await find("--header pico-output")).errors).toContain("keeps no pico-* headers");
});

test("one pass over the finished jobs also counts this queue's bodies that it cannot read", async () => {
  const queue = await create("mixed", { finishedJobs: "/mixed-ends" });
  const other = await create("neighbour", { finishedJobs: "/mixed-ends" });
  const wanted = await queue.send({ shop: 7, bodyText: "a" });
  const unreadable = [Buffer.from("plain"), Buffer.from([0, 0, 0, 0, 1, 14]), Buffer.from([0, 0, 0, 0, 1, 0xce, 0x49])];
  for (const each of [queue, other]) {
    await Promise.all(unreadable.map((body) => each.send(body, { key: "anna" })));
    await each.purge();
  }
  const ends = () => Array.fromAsync(client.topic("/mixed-ends").records({ live: "off" }));
  await eventually("the ends are appended", async () => (await ends()).length === 7);

  const find = (filter: string, rule?: FaultRule) => pico(`jobs mixed --state done ${filter}`, rule);
  let passCount = 0;
  const { refs, errors } = await find("--where .shop!=8", ({ target }) => {
    if (target.startsWith("/_sys/search") && !/cursor=\d/.test(target)) passCount += 1;
    return PASS;
  });
  expect([refs, passCount]).toEqual([[wanted], 1]);
  expect(errors).toMatch(/skipped 1 record: the body is not JSON.*\n.*skipped 2 records: the body is binary/);
  expect((await find("--text shop")).errors).toMatch(/^pico: skipped 2 records: the body is binary.*\n$/);
  for (const filter of ["--key anna", "--text anna", "--key ben --where .shop=7"])
    expect((await find(filter)).errors).not.toContain("skipped");
});

function untilEnds(stream: string, count: number): Promise<unknown> {
  const ends = () => Array.fromAsync(client.topic(stream).records({ live: "off" }));
  return eventually("the ends are appended", async () => (await ends()).length === count);
}

test("a finished job is found by its error, its SQS MessageId, or only a time", async () => {
  const queue = await create("declined", { finishedJobs: "/declined-ends" });
  await client.stream("/declined").append([
    {
      body: "fifo",
      headers: [
        { name: "sqs:id", value: "4f2a" },
        { name: "pico-message-id", value: "order-7" },
      ],
    },
  ]);
  await rejectAll(queue);
  await untilEnds("/declined-ends", 1);
  for (const flags of ["--text BAD", "--id 4f2a", "--text 4f2a", "--since 1h"]) {
    expect((await pico(`jobs declined --state done ${flags}`)).output).toContain("\tbad\tfifo\tdead\t");
  }
  expect((await pico("jobs declined --state done")).errors).toMatch(/add --since .*\/declined-ends/);
});

test("job prints the latest record of a finished job, or what the queue knows if it cannot read that", async () => {
  const queue = await create("recalled", { finishedJobs: "/recalled-ends", historyMax: 1, keepFinishedMs: 0 });
  const [forgotten, recent, discarded] = await Promise.all([1, 2, 3].map((shop) => queue.send({ shop }, { output: true })));
  await rejectAll(queue);
  await untilEnds("/recalled-ends", 3);
  for (const ref of [forgotten, recent]) {
    await queue.job(ref).retry();
    await queue.work(() => "paid", { untilEmpty: true });
  }
  await queue.job(discarded).cancel();
  await untilEnds("/recalled-ends", 5);
  expect((await pico(`job recalled ${forgotten}`)).output).toMatch(/^\S+\tdone\t1\t.*\t{"shop":1}\tsucceeded\t.*\n$/);
  expect(JSON.parse((await pico(`job recalled ${recent} --json`)).output)).toMatchObject({ body: '{"shop":2}', result: "paid" });
  expect((await pico(`job recalled ${discarded}`)).output).toContain('\tbad\t{"shop":3}\tcancelled\t');
  expect((await pico(`jobs recalled --state done --text ${forgotten}`)).errors).toContain(`pico queue job QUEUE ${forgotten}`);

  const forbidden = { kind: "answer", status: 403, body: '{"error":"forbidden","message":"no right"}' } as const;
  const refused = await pico(`job recalled ${recent}`, ({ target }) => (target.startsWith("/_sys/search") ? forbidden : PASS));
  expect(refused).toMatchObject({ exitCode: 0, refs: [recent], errors: expect.stringMatching(/recalled-ends.*no right/) });
  await pico("set recalled --finished-jobs off");
  expect(await pico(`job recalled ${recent}`)).toMatchObject({ output: refused.output, errors: "" });
  expect((await pico("jobs recalled --state done")).errors).toBe("");
});

test("the finished jobs of a topic are listed in the order of their ends", async () => {
  await client.topic("/spread-ends").create({ partitions: 3 });
  const { refPrefix } = await (await create("spread", { finishedJobs: "/spread-ends" })).describe();
  const refs = Array.from({ length: 9 }, (_, at) => `${refPrefix}-0-${at}-1700000000000`);
  const ends = refs.map((ref, at) => ({ key: `k${at}`, body: JSON.stringify({ ref, id: "a", outcome: "purged", endedAtMs: at }) }));
  await client.topic("/spread-ends").append(ends);
  expect((await pico("jobs spread --state done --id a")).refs).toEqual(refs);
  expect((await pico("jobs spread --state done --id a --limit 2")).refs).toEqual(refs.slice(0, 2));
});

test("matches that are too many to sort are all listed, with one note", async () => {
  const record = { offset: 0, timestampMs: 0, key: null, headers: [], body: new Uint8Array(1_000_000) };
  const times = Array.from({ length: 100 }, (_, at) => 100 - at);
  async function* jobs() {
    for (const endedAtMs of times) yield { ref: "", outcome: "purged", attempts: 0, endedAtMs, record, resultJson: "1", isFromTopic: true };
  }
  const self = new FakeProcess({});
  expect(await Array.fromAsync(oldestFirst(self, jobs()), ({ endedAtMs }) => endedAtMs)).toEqual(times);
  expect(self.errorText).toMatch(/^pico: .* too many to sort.*\n$/);
});

test("job shows how a moved job has ended, and result outlasts the job's output", async () => {
  await create("failed");
  const queue = await create("moved", {
    finishedJobs: "/moved-ends",
    deadLetters: "/failed",
  });
  const ref = await queue.send({ shop: 7 }, { output: true });
  await rejectAll(queue);
  await untilEnds("/moved-ends", 1);
  await queue.redrive();
  await queue.work(() => "paid", { untilEmpty: true });
  await untilEnds("/moved-ends", 2);
  const { output, errors } = await pico(`job moved ${ref} --json`);
  expect(JSON.parse(output)).toMatchObject({ ref, outcome: "succeeded", result: "paid" });
  const copy = /redriven as ([\w-]+)/.exec(errors)?.[1];
  for await (const { name } of client.list({ prefix: "/moved/output/" })) await client.stream(name).delete();
  for (const each of [ref, copy]) expect(await pico(`result moved ${each}`)).toMatchObject({ exitCode: 0, output: '"paid"\n' });
});

test("job adds the replacement of a rerun to the record of a death", async () => {
  const queue = await create("replaced", { finishedJobs: "/replaced-ends" });
  const ref = await queue.send({ shop: 7 });
  await rejectAll(queue);
  await untilEnds("/replaced-ends", 1);
  const replacedBy = await queue.job(ref).rerun();
  expect(JSON.parse((await pico(`job replaced ${ref} --json`)).output)).toMatchObject({ body: '{"shop":7}', replacedBy });
});

test("a search of finished jobs says if the queue is stalled or has lost jobs", async () => {
  const described = await (await create("late", { finishedJobs: "/late-ends" })).describe();
  const answer = { kind: "answer", status: 200, body: JSON.stringify({ ...described, stalled: "/late-ends is closed", lost: 3 }) } as const;
  const { errors } = await pico("jobs late --state done --id a", ({ target }) => (target.endsWith("/queues/late") ? answer : PASS));
  expect(errors).toMatch(/stalled: \/late-ends is closed\n.*no job in .*\n.*lost 3 /);
});
