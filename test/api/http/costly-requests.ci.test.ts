/** Costly requests go through the work queue, so cheap ones are served while they wait. */
import { afterEach, describe, expect, spyOn, test } from "bun:test";
import { LANE_JOBS_MAX, WorkQueue } from "../../../src/lib/async/work-queue.ts";
import { eventually } from "../../support/eventually.ts";
import { quiet } from "../../support/manual-clock.ts";
import { SteppedLoop } from "../../support/stepped-loop.ts";
import { listenTo, type TestListeners } from "../../support/test-listener.ts";
import { TestNode } from "../../support/test-node.ts";

interface List {
  readonly items: readonly { readonly name: string }[];
  readonly next?: string;
}

const NAMES = Array.from({ length: 320 }, (_, index) => `/s/${String(index).padStart(3, "0")}`);
const open: TestListeners[] = [];

afterEach(() => Promise.all(open.splice(0).map((listeners) => listeners.stop())));

async function setUp() {
  const node = await new TestNode().start(1);
  await Promise.all(NAMES.map((name) => node.create(name, { contentType: "application/json" })));
  const loop = new SteppedLoop();
  const work = new WorkQueue(loop);
  const listeners = listenTo(node.streams, { work });
  open.push(listeners);
  const queued = () => eventually("the request is queued", async () => !loop.isIdle, 30_000);
  /** Lets the queue run until the response arrives. */
  const served = async (pending: Promise<Response>) => {
    while (Bun.peek.status(pending) === "pending") {
      loop.turn();
      await quiet();
    }
    return pending;
  };
  return { node, loop, work, queued, served, ...listeners };
}

function sendJson(url: string, body: string, method = "POST"): Promise<Response> {
  return fetch(url, { method, headers: { "content-type": "application/json" }, body });
}

describe("costly requests", () => {
  test("appends and short lists are served while a long list waits", async () => {
    const { pico, queued, served } = await setUp();
    const long = fetch(`${pico}/?limit=10000`);
    await queued();
    expect((await sendJson(`${pico}/s/000`, "1")).status).toBe(200);
    expect((await fetch(`${pico}/?limit=10`)).status).toBe(200);
    expect((await fetch(`${pico}/?limit=10000&prefix=/s/00`)).status).toBe(200);
    expect(Bun.peek.status(long)).toBe("pending");
    const list = (await (await served(long)).json()) as List;
    expect(list.items.map(({ name }) => name)).toEqual(NAMES);
    expect(list.next).toBeUndefined();
  });

  test.each([32, 33, 64, 100, 319, 320, 321])("pages of %d list every stream once", async (limit) => {
    const { pico, served } = await setUp();
    const pages: string[][] = [];
    for (let cursor: string | undefined = ""; cursor !== undefined; ) {
      const list = (await (await served(fetch(`${pico}/?limit=${limit}&cursor=${cursor}`))).json()) as List;
      pages.push(list.items.map(({ name }) => name));
      cursor = list.next;
    }
    expect(pages.flat()).toEqual(NAMES);
    expect(pages).toHaveLength(Math.ceil(NAMES.length / limit));
  });

  test("in a cluster, a long list catches up with the command log once", async () => {
    const { node, pico, served } = await setUp();
    const [own] = node.metadata.view.registrations();
    if (own === undefined) throw new Error("the node is not registered");
    const peer = { ...own, name: { nodeId: own.name.nodeId + 1, nodeEpoch: 1 } };
    using _peers = spyOn(node.metadata.view, "unendedRegistrations").mockImplementation(() => [own, peer].values());
    using catchUp = spyOn(node.metadata, "catchUp");
    expect(((await (await served(fetch(`${pico}/`))).json()) as List).items).toHaveLength(NAMES.length);
    expect(catchUp).toHaveBeenCalledTimes(1);
  });

  test("when its lane is full, a long list gets 503 with Retry-After", async () => {
    const { pico, work } = await setUp();
    function* job() {
      yield;
    }
    for (let count = 0; count < LANE_JOBS_MAX.largeList; count++) void work.run("largeList", job());
    const response = await fetch(`${pico}/?limit=10000`);
    expect([response.status, response.headers.get("retry-after")]).toEqual([503, "1"]);
  });

  test.each([
    ["POST", "/s/001", 204],
    ["PUT", "/new", 201],
  ])("a small append is served while a large JSON array waits to be parsed (%s)", async (method, name, status) => {
    const { node, durableStreams, queued, served } = await setUp();
    const values = Array.from({ length: 9000 }, (_, index) => `"value ${index}"`);
    const large = sendJson(durableStreams + name, `[${values.join(",")}]`, method);
    await queued();
    expect((await sendJson(`${durableStreams}/s/000`, "[1,2]")).status).toBe(204);
    expect(Bun.peek.status(large)).toBe("pending");
    expect((await served(large)).status).toBe(status);
    expect(await node.bodies(name)).toEqual(values);
  });

  test("a small append is served while a large Pico JSON batch waits to be parsed", async () => {
    const { node, pico, queued, served } = await setUp();
    const bodies = Array.from({ length: 9000 }, (_, index) => String(index));
    const body = JSON.stringify({ records: bodies.map((body) => ({ body })) });
    const large = fetch(`${pico}/s/001`, { method: "POST", headers: { "content-type": "application/vnd.picomq.batch+json" }, body });
    await queued();
    expect((await sendJson(`${pico}/s/000`, "1")).status).toBe(200);
    expect((await served(large)).status).toBe(200);
    expect(await node.bodies("/s/001")).toEqual(bodies);
  });
});
