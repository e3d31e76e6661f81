/** The runs of one client share their requests, and nothing else. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { PicoClient, PicoStream, type RelayStartOptions } from "../../../src/client/index.ts";
import { RunFeed } from "../../../src/client/relay/run-feed.ts";
import { ROOT, settingsIn } from "../../services/auth/secure-cluster.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { Backend, errorEvent, newName, Page, Source, storedRecords } from "./stage.ts";

const DONE = "[DONE]";
const SHARED_REQUEST = "POST /_sys/append";
/** Longer than any test moves the clock. */
const NEVER_MS = 2 ** 30;

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

/** Starts a run for each name, and returns once they share requests. Each page has then shown the values 1 to 3. */
async function startSharingRuns(backend: Backend, names: readonly string[], options: RelayStartOptions = {}) {
  const runs = await Array.fromAsync(names, async (name) => {
    const source = new Source();
    return { name, source, page: new Page(await backend.start(name, source, options)) };
  });
  for (const value of [1, 2, 3]) {
    backend.requests.length = 0;
    for (const { source } of runs) source.push(value);
    await backend.passUntil(Promise.all(runs.map(({ page }) => page.shows(value))));
  }
  expect(backend.requests).toContain(SHARED_REQUEST);
  return runs;
}

test("only the beginning of a run goes through the public append, which records its caller's stack", async () => {
  using append = spyOn(PicoStream.prototype, "append");
  const backend = new Backend(node);
  await startSharingRuns(backend, [newName(), newName()]);
  expect(append).toHaveBeenCalledTimes(2);
});

test("a run that is rejected, and whose onError throws, does not affect the others of its request", async () => {
  using warn = spyOn(console, "warn").mockImplementation(() => {});
  const backend = new Backend(node);
  const onError = () => {
    throw new Error("the logger is broken");
  };
  const runs = await startSharingRuns(backend, [newName(), newName(), newName()], { onError });
  await new Backend(node).client.stream(runs[0].name).close();
  for (const { source } of runs) source.push(4).end();

  const [rejected, ...others] = await backend.passUntil(Promise.all(runs.map(({ page }) => page.ended)));
  expect(rejected).toEqual(["1", "2", "3", errorEvent("The answer was interrupted.")]);
  expect(others).toEqual(Array(2).fill(["1", "2", "3", "4", DONE]));
  expect(warn.mock.calls).toEqual([[expect.stringContaining("the logger is broken")]]);
});

test("a run that throws on its acknowledgement fails alone, and the others of its request are not repeated", async () => {
  const backend = new Backend(node);
  const runs = await startSharingRuns(backend, [newName(), newName(), newName()]);
  const error = new Error("a bug");
  using _add = spyOn(RunFeed.prototype, "add").mockImplementationOnce(() => {
    throw error;
  });
  backend.requests.length = 0;
  for (const { source } of runs) source.push(4);
  await Promise.all(runs.map(({ page }) => page.shows(4)));
  expect(backend.errors).toEqual([error]);
  expect(runs.map(({ source }) => source.signal?.aborted)).toEqual([true, false, false]);
  expect(backend.requests.filter((line) => line.startsWith("POST") && line !== SHARED_REQUEST)).toEqual([`POST ${runs[0].name}`]);
});

test("the appends of a shared request whose response is lost are repeated, and stored once", async () => {
  const backend = new Backend(node);
  const runs = await startSharingRuns(backend, [newName(), newName()]);
  backend.intercept = async (_line, send) => {
    backend.intercept = (_later, sendLater) => sendLater();
    await send();
    throw new TypeError("fetch failed");
  };
  for (const { source } of runs) source.push(4).end();
  for (const { name, page } of runs) {
    expect(await backend.passUntil(page.ended)).toEqual(["1", "2", "3", "4", DONE]);
    expect((await storedRecords(node, name)).filter((record) => record === "4")).toHaveLength(1);
  }
});

test("runs whose batches fill up at the same time each show all their values once, and in order", async () => {
  const backend = new Backend(node);
  const runs = await startSharingRuns(backend, [newName(), newName(), newName()]);
  const values = Array.from({ length: 2500 }, (_, index) => index + 1);
  for (const { source } of runs) source.push(...values.slice(3)).end();
  for (const { page } of runs) expect(await backend.passUntil(page.ended)).toEqual([...values.map(String), DONE]);
});

test("runs that share requests to another node go on after that node is gone", async () => {
  await using folder = await makeTemporaryFolder();
  // With no slots, the balancer leaves each stream on the node that created it.
  await using survivor = await MemoryNode.start({ ...settingsIn(folder.path, 1), slots: 0 });
  await using stopping = new AsyncDisposableStack();
  const owner = stopping.use(await MemoryNode.start({ ...settingsIn(folder.path, 2), slots: 0 }));
  const names = [newName(), newName(), newName()];
  const creator = new PicoClient({ url: owner.pico, token: ROOT });
  for (const name of names) await creator.stream(name).create({ contentType: "application/json", ttlSeconds: 86_400 });

  const backend = new Backend(survivor, { token: ROOT, timeoutMs: NEVER_MS, silenceMs: NEVER_MS, retry: { totalMs: NEVER_MS } });
  const runs = await startSharingRuns(backend, names);
  await stopping.disposeAsync();
  for (const { source } of runs) source.push(4).end();
  for (const { page } of runs) expect(await backend.passUntil(page.ended)).toEqual(["1", "2", "3", "4", DONE]);
  expect(backend.errors).toEqual([]);
});
