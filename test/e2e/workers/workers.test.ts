/** The client in module variables of a Cloudflare Worker, run by the real `workerd`. */
import { beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { hashKey, partitionOf } from "../../../src/domain/key-hash.ts";
import { Page } from "../../client/relay/stage.ts";
import { eventually } from "../../support/eventually.ts";
import type { Action } from "./worker.ts";
import { installWorkerd, WorkerStage } from "./worker-stage.ts";

setDefaultTimeout(120_000);

const VALUES = Array.from({ length: 10 }, (_, index) => `v${index}`);
const LATER_VALUES = VALUES.map((value) => `w${value}`);

let workerd: string;

beforeAll(async () => {
  workerd = await installWorkerd();
}, 480_000);

/** Returns what the action has stored, in order. */
async function storedBy({ client }: WorkerStage, action: Action): Promise<string[]> {
  if (action.startsWith("send")) return Array.fromAsync(client.queue<string>("jobs").jobs(), ({ message }) => message?.json() ?? "");
  const records = client.topic(action.startsWith("topic") ? "/topic" : "/stream").records({ live: "off" });
  return Array.fromAsync(records, (record) => record.text() ?? "");
}

function callWithEach(stage: WorkerStage, action: Action, values = VALUES): Promise<unknown[]> {
  return Promise.all(values.map((value) => stage.call(action, { value })));
}

describe("concurrent requests", () => {
  test.each<Action>(["send", "streamAppend", "durableAppend", "topicAppend", "streamProducer", "topicProducer"])(
    "each store their value once with %s, and so does a later one",
    async (action) => {
      await using stage = await WorkerStage.start(workerd);
      await callWithEach(stage, action);
      await stage.call(action, { value: "w" });
      expect((await storedBy(stage, action)).sort()).toEqual([...VALUES, "w"]);
    },
  );

  test.each<Action>(["sendMany", "streamWrite", "topicWrite"])("each store many values in order with %s", async (action) => {
    await using stage = await WorkerStage.start(workerd);
    await callWithEach(stage, action);
    const stored = await storedBy(stage, action);
    for (const value of VALUES) {
      expect(stored.filter((one) => one.startsWith(value))).toEqual(Array.from({ length: 20 }, (_, index) => `${value}.${index}`));
    }
  });

  test("each get the result of their own job", async () => {
    await using stage = await WorkerStage.start(workerd);
    const stop = new AbortController();
    const working = stage.client.queue<string>("jobs").work((message) => message.json().toUpperCase(), { signal: stop.signal });
    const results = await callWithEach(stage, "result").finally(() => stop.abort());
    await working;
    expect(results).toEqual(VALUES.map((value) => value.toUpperCase()));
  });

  test("each upload and download a payload", async () => {
    await using stage = await WorkerStage.start(workerd);
    expect(await callWithEach(stage, "payload")).toEqual(VALUES);
  });

  test("all close the producers", async () => {
    await using stage = await WorkerStage.start(workerd);
    await callWithEach(stage, "close");
    for (const name of ["/stream", "/topic"]) expect((await stage.client.topic(name).head()).isClosed).toBe(true);
  });
});

test("the sends of one request share a batch, and later requests reuse the token and the queue's source", async () => {
  await using stage = await WorkerStage.start(workerd);
  for (const value of ["a", "b"]) await stage.call("sendMany", { value });
  expect(stage.requests.map((line) => line.split(" ")[0])).toEqual(["GET", "GET", "POST", "POST"]);
});

test("a producer made in global scope, where the clock reads 0, takes its epoch from the time of its use", async () => {
  await using stage = await WorkerStage.start(workerd);
  for (const epoch of (await stage.call("epochs")) as number[]) expect(epoch / 1024).toBeGreaterThan(Date.UTC(2020, 0));
});

describe.each<[Action, RegExp]>([
  ["send", /GET \/token/],
  ["send", /GET \/_sys\/queues/],
  ["send", /POST/],
  ["streamProducer", /POST/],
  ["streamOwnProducer", /POST/],
  ["topicProducer", /GET \/_sys\/topics/],
  ["topicProducer", /POST/],
  ["topicOwnProducer", /POST/],
])("while %s waits for %p", (action, pattern) => {
  async function expectOthersStoredOnce(stage: WorkerStage): Promise<void> {
    // A send that has not left its request ends with it. A producer keeps what it was given.
    const isLost = action === "send" && !pattern.test("POST");
    expect((await storedBy(stage, action)).sort()).toEqual(isLost ? VALUES : ["first", ...VALUES]);
  }

  test("a request that ends does not harm the later ones", async () => {
    await using stage = await WorkerStage.start(workerd);
    expect(await stage.call(action, { value: "first", until: stage.hold(pattern).url })).toBe("left");
    await callWithEach(stage, action);
    await expectOthersStoredOnce(stage);
  });

  test("a request that is cancelled does not harm the concurrent ones", async () => {
    await using stage = await WorkerStage.start(workerd);
    const { reached } = stage.hold(pattern);
    const controller = new AbortController();
    const cancelled = stage.call(action, { value: "first" }, controller.signal).catch(() => "cancelled");
    await reached;
    const others = callWithEach(stage, action);
    await stage.call("epochs");
    controller.abort();
    expect(await cancelled).toBe("cancelled");
    await others;
    await expectOthersStoredOnce(stage);
  });
});

describe("a relay", () => {
  test("runs on after a disconnect, and another copy resumes it", async () => {
    await using stage = await WorkerStage.start(workerd, { copies: 2 });
    const first = new Page(await stage.chat("start", "first"));
    await first.shows(1);
    await first.leave();
    const second = new Page(await stage.chat("resume"));
    await second.shows(1);
    await stage.client.stream("/stream").append("go on");
    expect(await second.ended).toEqual(['"first"', '"last"', "[DONE]"]);
  });

  test.each([
    ["the same", 1],
    ["another", 2],
  ])("is stopped from %s copy, and its source can still save", async (_which, copies) => {
    await using stage = await WorkerStage.start(workerd, { copies });
    const page = new Page(await stage.chat("start", "first"));
    await page.shows(1);
    expect(stage.requests).toContain("GET /chat");
    expect(await (await stage.chat("stop")).json()).toBe(true);
    expect(await page.ended).toEqual(['"first"', '{"type":"finish","finishReason":"interrupted"}', "[DONE]"]);
    const { value: saved } = await stage.client.stream("/stream").records().next();
    expect(saved?.text()).toBe("saved after the stop");
  });
});

test("an aborted send says that it may have been stored", async () => {
  await using stage = await WorkerStage.start(workerd);
  const call = stage.call("send", { value: "a", abort: stage.hold(/POST/).url });
  await expect(call).rejects.toThrow(/AbortError: .* http:\/\/127.0.0.1:\d+; something may have been stored/);
});

describe.each<Action>(["streamOwnProducer", "topicOwnProducer"])("with %s", (action) => {
  test("four copies store each value once although responses are lost", async () => {
    await using stage = await WorkerStage.start(workerd, { copies: 4, losesResponses: true });
    await callWithEach(stage, action);
    await callWithEach(stage, action, LATER_VALUES);
    expect((await storedBy(stage, action)).sort()).toEqual([...VALUES, ...LATER_VALUES]);
  });

  test("four copies store each value once through a restart of the node, and no request fails", async () => {
    await using stage = await WorkerStage.start(workerd, { copies: 4, isOnDisk: true, retry: { attemptsMax: 1000, totalMs: 600_000 } });
    await callWithEach(stage, action, ["a", "b", "c", "d"]);
    await stage.stopNode();
    const countBefore = stage.requests.length;
    const duringOutage = callWithEach(stage, action);
    await eventually(() => stage.requests.length >= countBefore + 8);
    await stage.startNode();
    await duringOutage;
    await callWithEach(stage, action, LATER_VALUES);
    expect((await storedBy(stage, action)).sort()).toEqual(["a", "b", "c", "d", ...VALUES, ...LATER_VALUES]);
  });

  test("a batch that an ended request has sent may be stored, even if its next attempt is rejected", async () => {
    await using stage = await WorkerStage.start(workerd);
    await stage.call(action, { value: "first", until: stage.hold(/POST/).url });
    for (const name of ["/stream", "/topic"]) await stage.client.topic(name).delete();
    await expect(stage.call(action, { value: "first" })).rejects.toThrow("isOutcomeUnknown: true");
  });
});

test.each<Action>(["streamAppend", "topicAppend", "streamOwnProducer", "topicOwnProducer"])(
  "an outage that outlasts the retries of %s fails no later request",
  async (action) => {
    await using stage = await WorkerStage.start(workerd, { copies: 2, isOnDisk: true, retry: { attemptsMax: 2 } });
    await callWithEach(stage, action, ["a", "b"]);
    await stage.stopNode();
    for (const value of ["c", "d"]) await expect(stage.call(action, { value })).rejects.toThrow("status 500");
    await stage.startNode();
    await callWithEach(stage, action);
    expect((await storedBy(stage, action)).sort()).toEqual(["a", "b", ...VALUES]);
  },
);

describe("a topic that grows", () => {
  const PARTITIONS = 64;
  const LAYOUT = /GET \/_sys\/topics/;

  /** The response to the last append tells the producer that its layout is out of date. */
  async function grow(stage: WorkerStage): Promise<void> {
    await stage.call("topicProducer", { value: "before" });
    await stage.client.topic("/topic").updateSettings({ partitions: PARTITIONS });
    await stage.call("topicProducer", { value: "after" });
  }

  async function expectNewLayout(stage: WorkerStage): Promise<void> {
    for (const value of VALUES) {
      const segment = partitionOf(hashKey(Buffer.from(value)), PARTITIONS);
      expect(await stage.call("topicProducer", { value })).toMatchObject({ segment });
    }
  }

  test("is followed by its producer from the next request on, with one more fetch of the layout", async () => {
    await using stage = await WorkerStage.start(workerd);
    await grow(stage);
    await expectNewLayout(stage);
    expect(stage.requests.filter((line) => LAYOUT.test(line))).toHaveLength(2);
  });

  test("is followed even if the request that fetches the layout ends", async () => {
    await using stage = await WorkerStage.start(workerd);
    await grow(stage);
    expect(await stage.call("topicProducer", { value: "left", until: stage.hold(LAYOUT).url })).toBe("left");
    await expectNewLayout(stage);
  });
});
