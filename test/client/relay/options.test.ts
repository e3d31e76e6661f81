import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { Backend, errorEvent, newName, Page, Source, storedRecords } from "./stage.ts";

const QUESTION = { id: "question é", role: "user", parts: [{ type: "text", text: "Why?" }] };

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

function setUp() {
  return { name: newName(), backend: new Backend(node), source: new Source() };
}

describe("continues", () => {
  test("stores an answer before the run's values, and sends it only in a replay", async () => {
    const { name, backend, source } = setUp();
    await new Page(await backend.start(name, new Source().push(1).end())).ended;
    const continues = { id: "answer", role: "assistant", parts: [{ type: "step-start" }] };
    const own = new Page(await backend.start(name, source, { continues }));
    const replay = new Page(await backend.client.relay(name).resume());
    const recordsDuringRun = await storedRecords(node, name);
    await source.push(2).end().finished.promise;
    const chunks = ['{"type":"start","messageId":"answer"}', '{"type":"start-step"}'];
    expect(await own.ended).toEqual(["2", "[DONE]"]);
    expect(await replay.ended).toEqual([...chunks, "2", "[DONE]"]);
    expect(recordsDuringRun).toEqual(["start", "1", 'end "done"', "start", ...chunks]);
    expect(await storedRecords(node, name)).toEqual(["start", ...chunks, "2", 'end "done"']);
  });

  test("stores only the id of a question, and removes the earlier runs", async () => {
    const { name, backend, source } = setUp();
    await new Page(await backend.start(name, new Source().push(1).end())).ended;
    await backend.start(name, source.push(2).end(), { continues: QUESTION });
    await source.finished.promise;
    expect(await storedRecords(node, name)).toEqual(["start", "2", 'end "done"']);
    const [{ headers }] = (await backend.client.stream(name).read()).records;
    expect(headers.map(({ name, value }) => `${name}: ${Buffer.from(value)}`)).toEqual(['after: "question é"']);
  });
});

describe("unfinished", () => {
  const values = [{ type: "data-notice", data: 1 }, { type: "start" }, { type: "start", messageId: "answer" }];
  // A replay must begin with a start.
  const replay = [...[values[2], ...values].map((value) => JSON.stringify(value)), "[DONE]"];

  test.each([
    ["the answer", "answer", replay],
    ["its question", QUESTION.id, replay],
    ["another message", "earlier", [errorEvent("The answer cannot be found. Reload the page.")]],
    ["nothing", "", 204],
    ["nothing", null, 204],
  ])("an hour after the end, names %s as %j", async (_kind, unfinished, expected) => {
    const { name, backend, source } = setUp();
    await new Page(await backend.start(name, source.push(...values).end(), { continues: QUESTION })).ended;
    backend.clock.stepWall(3_600_000);
    const response = await backend.client.relay(name).resume({ unfinished });
    expect(response.status === 200 ? await new Page(response).ended : response.status).toEqual(expected);
  });
});

describe("timeoutMs", () => {
  test.each(["obeys", "ignores"])("fails a run whose source hangs and %s its signal", async (reaction) => {
    const { name, backend } = setUp();
    const source = new Source(reaction === "ignores");
    const page = new Page(await backend.start(name, source.push(1), { timeoutMs: 2000 }));
    await backend.pass(1750);
    expect(source.signal?.aborted).toBe(false);
    await backend.pass(reaction === "ignores" ? 5250 : 250);
    await source.finished.promise;
    expect(source.signal?.aborted).toBe(true);
    expect(await backend.passUntil(page.ended)).toEqual(["1", errorEvent("The answer failed.")]);
    expect(backend.errors).toHaveLength(1);
    expect(String(backend.errors[0])).toMatch(/^TimeoutError: .* within 2000 ms/);
  });

  test("leaves no timer after a run that ends in time", async () => {
    const { name, backend, source } = setUp();
    expect(await new Page(await backend.start(name, source.end(), { timeoutMs: 2000 })).ended).toEqual(["[DONE]"]);
    await source.finished.promise;
    expect(backend.clock.timerCount).toBe(0);
  });
});

describe("lingerMs", () => {
  test("of 1,000 takes one request for each second of a chat's second answer, and five more", async () => {
    const { name, backend, source } = setUp();
    await new Page(await new Backend(node).start(name, new Source().end())).ended;
    const page = new Page(await backend.start(name, source, { lingerMs: 1000 }));
    for (let count = 1; count <= 40; count++) {
      source.push(count);
      await backend.pass(250);
      if (count % 4 === 0) await page.shows(count);
    }
    source.end();
    expect(await page.ended).toHaveLength(41);
    expect(backend.requests).toHaveLength(15);
  });

  test("holds back neither a full batch nor the end", async () => {
    const { name, backend, source } = setUp();
    const values = Array.from({ length: 3000 }, (_, index) => index);
    const page = new Page(await backend.start(name, source.push(...values).end(), { lingerMs: 1000 }));
    expect(await page.ended).toEqual([...values.map(String), "[DONE]"]);
  });

  test("does not delay the signs of life of a silent run", async () => {
    const { name, backend, source } = setUp();
    await backend.start(name, source, { lingerMs: 750 });
    await backend.pass(2000);
    await eventually(async () => (await storedRecords(node, name)).length === 3);
    expect(await storedRecords(node, name)).toEqual(["start", "alive null", "alive null"]);
  });
});
