/** A send whose response is lost, if either the node or the client is of 0.6.0. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { join } from "node:path";
import { PicoClient, type PicoQueue } from "../../../src/client/index.ts";
import { streamsOf } from "../../../src/services/cluster/units.ts";
import { PayloadCluster } from "../../services/payloads/payload-cluster.ts";
import { ANY_PORTS } from "../../support/child-server.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { startServer, THIS_CHECKOUT } from "./checkout.ts";
import { extractRelease, isReleaseThere, type ReleasedSources, SIXTH_RELEASE } from "./release.ts";

setDefaultTimeout(300_000);

const VALUES = Array.from({ length: 40 }, (_, value) => value);

/** Sends one batch, and returns its values by their references. */
async function send(queue: PicoQueue): Promise<Map<string, unknown>> {
  const refs = await Promise.all(VALUES.map((value) => queue.send(value, { key: `key-${value}` })));
  return new Map(refs.map((ref, at) => [ref, VALUES[at]]));
}

/** Acknowledges all jobs, and returns them like `send`. */
async function finish(url: string): Promise<Map<string, unknown>> {
  const queue = new PicoClient({ url }).queue("jobs");
  await queue.describe();
  const jobs = new Map<string, unknown>();
  for (;;) {
    const messages = await queue.receive({ max: 1000, waitMs: 0 });
    if (messages.length === 0) return jobs;
    await queue.settle({ ack: messages.map(({ receipt }) => receipt) });
    for (const message of messages) jobs.set(message.ref, message.json());
  }
}

/** Returns a `fetch` that loses the response to the first append. `route` chooses the node for each request. */
function losingFirstResponse(meanwhile: () => Promise<void>, route: (url: string) => string) {
  let isLost = false;
  return async (url: string, init: RequestInit): Promise<Response> => {
    const response = await fetch(route(url), { ...init, redirect: "follow" });
    if (isLost || !url.includes("?queue=")) return response;
    isLost = true;
    await meanwhile();
    throw new TypeError("the connection was reset");
  };
}

describe.skipIf(!isReleaseThere())("a retried send", () => {
  let release: ReleasedSources;
  beforeAll(async () => {
    release = await extractRelease(SIXTH_RELEASE);
  });
  afterAll(() => release[Symbol.dispose]());

  test.each([4, 1])("is stored once if the node is upgraded meanwhile, and %i of 4 partitions came with the source", async (count) => {
    await using folder = await makeTemporaryFolder();
    await using servers = new AsyncDisposableStack();
    const flags = ["--data-dir", folder.path, ...ANY_PORTS];
    let server = servers.use(await startServer(release.checkout, flags));
    const url = server.pico;
    const upgrade = async () => {
      await server[Symbol.asyncDispose]();
      server = servers.use(await startServer(THIS_CHECKOUT, flags));
    };
    const seams = { fetch: losingFirstResponse(upgrade, (target) => target.replace(url, server.pico)) };
    const queue = new PicoClient({ url, seams }).queue("jobs");
    await fetch(`${url}/jobs`, { method: "PUT", headers: { "pico-partitions": String(count) } });
    await queue.create();
    await fetch(`${url}/_streams/jobs`, { method: "PATCH", body: '{"partitions": 4}' });

    expect(await send(queue)).toEqual(await finish(server.pico));
    expect((await queue.describe()).partitions).toBe(4);
  });

  test.each([
    ["a partitioned", { "pico-partitions": "3" }],
    ["an elastic", { "pico-segments": "2..8" }],
  ])("by a client of 0.6.0 to %s topic gets the references of trimmed jobs, from any node", async (_, shape) => {
    const released = await import(join(release.checkout, "src/client/index.ts"));
    await using cluster = new PayloadCluster();
    const node = await cluster.start(1);
    await node.create("/jobs", shape);
    let finished = new Map<string, unknown>();
    let otherUrl = "";
    const finishAndTrim = async () => {
      finished = await finish(node.url);
      const { metadata, streams } = node.core;
      for (const { name } of streamsOf(metadata.view, "/jobs")) await streams.trim(name, BigInt((await streams.head(name)).nextOffset));
      otherUrl = (await cluster.start(2)).url;
    };
    const route = (url: string) => (otherUrl !== "" && url.includes("?queue=") ? url.replace(node.url, otherUrl) : url);
    const queue = new released.PicoClient({ url: node.url, seams: { fetch: losingFirstResponse(finishAndTrim, route) } }).queue("jobs");
    await queue.create();

    expect(await send(queue)).toEqual(finished);
    expect([finished.size, (await finish(node.url)).size]).toEqual([VALUES.length, 0]);
  });
});
