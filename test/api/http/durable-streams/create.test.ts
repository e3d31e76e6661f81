import { afterEach, beforeEach, expect, test } from "bun:test";
import { listenTo, type TestListeners } from "../../../support/test-listener.ts";
import { TestNode } from "../../../support/test-node.ts";

let node: TestNode;
let listeners: TestListeners;

beforeEach(async () => {
  node = await new TestNode().start(1);
  listeners = listenTo(node.streams);
  await node.create("/source", { contentType: "application/json" });
  await node.append("/source", "0");
});

afterEach(async () => {
  await listeners.stop();
  node.kill();
});

/** Creates a fork with a body and no content type, as the client does. */
async function fork(body: string): Promise<number> {
  const headers = { "stream-forked-from": "/source" };
  return (await fetch(`${listeners.durableStreams}/fork`, { method: "PUT", headers, body: new TextEncoder().encode(body) })).status;
}

test("creating a fork with an untyped body is idempotent after its source is deleted", async () => {
  expect(await fork("[1,2]")).toBe(201);
  await node.streams.delete("/source");
  expect(await fork("[1,2]")).toBe(200);
  expect(await node.bodies("/fork")).toEqual(["0", "1", "2"]);
});

test("a fork with an untyped body gets 404 if its source does not exist", async () => {
  await node.streams.delete("/source");
  expect(await fork("[1]")).toBe(404);
});

test("a fork's body is rejected if its source is concurrently recreated with another type", async () => {
  const { streams } = node;
  const head = streams.head.bind(streams);
  streams.head = async (name) => {
    const info = await head(name);
    await streams.delete("/source");
    await node.create("/source");
    return info;
  };
  expect(await fork("[1,2]")).toBe(409);
});
