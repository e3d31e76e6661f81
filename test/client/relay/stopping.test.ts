import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { PicoRecord } from "../../../src/client/pico/records.ts";
import { addToSurvey, surveyStream } from "../../../src/client/relay/survey.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { Backend, newName, Page, Source, storedRecords } from "./stage.ts";

const QUESTION = { id: "question é", role: "user", parts: [{ type: "text", text: "Why?" }] };

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

/** Starts a run whose source ends only when the test says so. Its page has resumed it, and so ends as soon as a stop is stored. */
async function setUp() {
  const [name, backend, other, source] = [newName(), new Backend(node), new Backend(node), new Source(true)];
  await backend.start(name, source.push(1));
  const page = new Page(await backend.client.relay(name).resume());
  await page.shows(1);
  return { name, backend, other, source, page, relay: other.client.relay(name) };
}

async function setClockAfterLastRecord(backend: Backend, name: string, ms: number): Promise<void> {
  const [last] = (await backend.client.stream(name).read({ from: { last: 1 } })).records;
  backend.clock.stepWall(last.timestampMs + ms - backend.clock.nowMs());
}

describe("stop", () => {
  test("waits until the source has ended, and so does a second one", async () => {
    const { name, backend, other, source, page, relay } = await setUp();
    const first = relay.stop();
    await page.ended;
    await setClockAfterLastRecord(other, name, 0);
    const second = relay.stop();
    await eventually(() => other.liveReads === 2);
    await backend.pass(1000);
    await other.pass(4750);
    expect([first, second].map((call) => Bun.peek.status(call))).toEqual(["pending", "pending"]);
    source.end();
    expect([await first, await second]).toEqual([true, false]);
    expect(await storedRecords(node, name)).toEqual(["start", "1", 'end "stopped"', 'end "confirmed"']);
    await eventually(() => other.liveReads === 0 && other.clock.timerCount === 0);
  });

  test("does not take another caller's stop for the confirmation", async () => {
    const { name, backend, other, source, page, relay } = await setUp();
    const stopping = relay.stop();
    await page.ended;
    await other.client.stream(name).append({ key: "end", body: '"stopped"' });
    await backend.pass(2000);
    expect(Bun.peek.status(stopping)).toBe("pending");
    source.end();
    expect(await stopping).toBe(true);
  });

  test("waits for 5 s at most, and the next start does not wait again", async () => {
    const { name, other, relay } = await setUp();
    const stopping = relay.stop();
    await eventually(() => other.liveReads === 1);
    await other.pass(5000);
    expect(await stopping).toBe(true);
    await setClockAfterLastRecord(other, name, 5000);
    expect(await new Page(await other.start(name, new Source().push(2).end())).ended).toEqual(["2", "[DONE]"]);
  });

  test("does not wait for a run that has ended just before it", async () => {
    const { name, other, source, relay } = await setUp();
    other.intercept = (line, send) => (line.startsWith("POST") ? source.end().finished.promise.then(send) : send());
    await relay.stop();
    expect(await storedRecords(node, name)).toEqual(["start", "1", 'end "done"', 'end "stopped"']);
  });

  test.each([
    [11_999, true],
    [12_000, false],
  ])("of a run that has been silent for %d ms expects a confirmation: %p", async (silentMs, isExpected) => {
    const { name, other } = await setUp();
    const survey = await surveyStream(other.client.stream(name), {});
    addToSurvey(survey, [new PicoRecord(survey.tail, survey.activeAtMs + silentMs, Buffer.from("end"), [], Buffer.from('"stopped"'))]);
    expect(survey.unconfirmedStopAtMs !== null).toBe(isExpected);
  });

  test("succeeds without waiting further if its signal aborts after the stop is stored", async () => {
    const { other, relay } = await setUp();
    const controller = new AbortController();
    const stopping = relay.stop({ signal: controller.signal });
    await eventually(() => other.liveReads === 1);
    controller.abort();
    expect(await stopping).toBe(true);
  });

  test.each([
    ["5.0.0", "abort"],
    ["^6.0.347", "abort"],
    ["7", "abort"],
    ["7.0.148", "abort"],
    ["7.0.149", "finish"],
    ["7.1.0-beta.1", "finish"],
    ["8.x", "finish"],
  ])("ends the response for version %s of the AI SDK with the chunk %s", async (aiSdkVersion, type) => {
    const { name, other, relay } = await setUp();
    const page = new Page(await other.client.relay(name, { aiSdkVersion }).resume());
    await other.passUntil(relay.stop());
    expect(JSON.parse((await other.passUntil(page.ended))[1]).type).toBe(type);
  });
});

describe("start", () => {
  test.each(["running", "stopped"])("calls its function only after the source of a %s run has ended", async (state) => {
    const { name, backend, other, source } = await setUp();
    if (state === "stopped") await other.client.stream(name).append({ key: "end", body: '"stopped"' });
    const later = new Source().push(2).end();
    const starting = other.start(name, later);
    await eventually(() => other.liveReads === 1);
    await backend.pass(3000);
    expect(later.signal).toBeNull();
    source.end();
    expect(await new Page(await starting).ended).toEqual(["2", "[DONE]"]);
    expect([backend.errors, other.errors]).toEqual([[], []]);
  });

  test("never lets the sources of concurrent calls overlap", async () => {
    const relay = new Backend(node).client.relay(newName());
    const events: string[] = [];
    async function* produce(signal: AbortSignal) {
      events.push("begins");
      while (!signal.aborted) yield await Bun.sleep(1).then(() => 1);
      events.push("ends");
    }
    await Promise.all([relay.start(produce), relay.start(produce), relay.start(produce)]);
    await relay.stop();
    expect(events).toEqual(["begins", "ends", "begins", "ends", "begins", "ends"]);
  });
});

describe("a chat's source", () => {
  test("has time for a save that it does not await", async () => {
    const backend = new Backend(node);
    const relay = backend.client.relay(newName());
    const events: string[] = [];
    const produce = (signal: AbortSignal) =>
      new ReadableStream({
        start(controller) {
          signal.addEventListener("abort", () => {
            backend.clock.schedule(500, () => events.push("saved"));
            controller.close();
          });
        },
      });
    await relay.start(produce, { continues: QUESTION });
    backend.intercept = (line, send, headers) => {
      if (line.startsWith("POST") && headers.has("pico-match-seq") && headers.get("pico-producer-seq") === "0") events.push("confirmed");
      return send();
    };
    await backend.passUntil(relay.stop());
    expect(events).toEqual(["saved", "confirmed"]);
  });

  test("is reported if it learns of its stop only after the next run has begun", async () => {
    const [name, backend, other, source, later] = [newName(), new Backend(node), new Backend(node), new Source(), new Source().end()];
    await backend.start(name, source, { continues: QUESTION });
    await other.passUntil(other.start(name, later));
    await later.finished.promise;
    await backend.passUntil(source.finished.promise);
    expect(backend.errors.map(String)).toEqual([expect.stringContaining("may have saved an outdated chat")]);
  });
});

describe("a source that ignores its signal", () => {
  test.each(["before", "while"])("does not end a run that begins %s it confirms, and is reported", async (moment) => {
    const { name, backend, other, source, page, relay } = await setUp();
    await other.passUntil(relay.stop());
    await page.ended;
    await backend.pass(1000);
    const later = new Source();
    const startLater = () => other.passUntil(other.start(name, later, { continues: true }));
    if (moment === "before") await startLater();
    else backend.intercept = (line, send) => (line.startsWith("POST") ? startLater().then(send) : send());
    await source.end().finished.promise;
    await later.push(2).end().finished.promise;
    const records = (await storedRecords(node, name)).filter((record) => record !== "alive null");
    expect(records).toEqual(["start", "1", 'end "stopped"', "continue", "2", 'end "done"']);
    expect(backend.errors.map(String)).toEqual([expect.stringContaining("ended after the next run had begun")]);
  });

  test.each([
    ["is cancelled before stop returns, if the run has got a chat's message", QUESTION, true],
    ["is not cancelled otherwise", false, false],
  ])("%s", async (_behaviour, continues, isCancelExpected) => {
    const backend = new Backend(node);
    const relay = backend.client.relay(newName());
    let isCancelled = false;
    const cancel = () => {
      isCancelled = true;
    };
    await relay.start(() => new ReadableStream({ cancel }), { continues });
    await backend.passUntil(relay.stop());
    expect(isCancelled).toBe(isCancelExpected);
  });
});
