/** Shared requests that are refused or lost. No append may be stored twice, or be reported as stored or not stored without proof. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { AUTH } from "../../services/auth/secure-cluster.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { failureOf, SharingClient, textsOf } from "./sharing-client.ts";

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
});
afterAll(() => node[Symbol.asyncDispose]());

const gatewayPage = (status: number) => () => new Response("<html>gateway</html>", { status });
const missingRoute = () => Response.json({ error: "not_found" }, { status: 404, headers: { "cache-control": "no-store" } });

test.each([200, 302, 400, 401, 403, 404, 405, 415])("after a probe's %d, appends are ordinary for a minute", async (status) => {
  const sharing = new SharingClient(node.pico);
  const streams = await sharing.newStreams(2);
  sharing.intercept = gatewayPage(status);
  expect(await sharing.appendToEach(streams)).toContain("probe");
  sharing.intercept = (send) => send();
  await sharing.clock.advance(59_000);
  expect(await sharing.appendToEach(streams)).toEqual(["ordinary", "ordinary"]);
  await sharing.clock.advance(1000);
  expect(await sharing.appendToEach(streams)).toContain("probe");
  expect(await sharing.appendToEach(streams)).toEqual(["shared 2"]);
});

test("a probe that meets an outage is repeated after a second", async () => {
  const sharing = new SharingClient(node.pico);
  const streams = await sharing.newStreams(2);
  sharing.intercept = gatewayPage(502);
  await sharing.appendToEach(streams);
  expect(await sharing.appendToEach(streams)).not.toContain("probe");
  await sharing.clock.advance(1000);
  expect(await sharing.appendToEach(streams)).toContain("probe");
});

test.each([
  ["a 404 that a proxy has caused by changing the path", missingRoute],
  ["a proxy's 401", gatewayPage(401)],
  ["a proxy's 403", gatewayPage(403)],
  ["a proxy's 405", gatewayPage(405)],
  ["a proxy's 413", gatewayPage(413)],
])("%s after a successful probe fails no append", async (_name, refuse) => {
  const sharing = await SharingClient.probed(node.pico);
  const streams = await sharing.newStreams(2);
  sharing.intercept = refuse;
  expect(await sharing.appendToEach(streams, "a")).toContain("shared 2");
  expect(await sharing.appendToEach(streams, "b")).toEqual(["ordinary", "ordinary"]);
  for (const stream of streams) expect(await textsOf(stream)).toEqual(["first", "a", "b"]);
});

const NOT_DURABLE = { status: 500, error: "durability", message: "the write failed" };

test.each([
  ["a broken connection", () => Promise.reject(new Error("reset")), { code: "unknown_outcome", status: null }],
  ["a gateway's 502", gatewayPage(502), { code: "unavailable", status: 502 }],
  ["a gateway's 404", gatewayPage(404), { code: "unavailable", status: 404 }],
  ["a gateway's 403 that a probe does not get", gatewayPage(403), { code: "permission_denied", status: 403 }],
  ["a gateway's 200", gatewayPage(200), { code: "malformed_answer" }],
  ["too few outcomes", () => Response.json([{ declined: true }]), { code: "malformed_answer" }],
  ["failed entries", () => Response.json([NOT_DURABLE, NOT_DURABLE]), { code: "durability", status: 500 }],
])("after %s for stored appends, only a producer repeats its own", async (_name, respond, expected) => {
  const sharing = await SharingClient.probed(node.pico);
  const streams = await sharing.newStreams(4);
  let faultsLeft = 2;
  sharing.intercept = (send, { kind }) => (kind === "probe" || faultsLeft-- <= 0 ? send() : send().then(respond));
  const failures = Promise.all(streams.slice(0, 2).map((stream) => failureOf(stream.append("a"))));
  const acks = await Promise.all(streams.slice(2).map((stream) => stream.producer({ id: "p" }).append("a")));
  // Plain appends and those of producers have different timeouts, so they travel apart.
  expect(sharing.takeKinds().slice(0, 2)).toEqual(["shared 2", "shared 2"]);
  for (const failure of await failures)
    expect(failure).toMatchObject({ ...expected, isOutcomeUnknown: true, isRetryable: false, address: node.pico });
  for (const ack of acks) expect(ack).toMatchObject({ seq: null, producerSeq: 0 });
  for (const stream of streams) expect(await textsOf(stream)).toEqual(["first", "a"]);
});

test("a firewall that passes probes and refuses a body ends sharing, with a warning", async () => {
  using warn = spyOn(console, "warn").mockImplementation(() => {});
  const sharing = await SharingClient.probed(node.pico);
  const streams = await sharing.newStreams(2);
  sharing.intercept = (send, { kind }) => (kind === "probe" ? send() : gatewayPage(403)());
  await Promise.allSettled(streams.map((stream) => stream.append("a")));
  expect(sharing.takeKinds()).toEqual(["shared 2", "probe"]);
  expect(warn.mock.calls).toEqual([[expect.stringContaining("shareAppends: false")]]);
  await sharing.clock.advance(3_600_000);
  expect(await sharing.appendToEach(streams)).toEqual(["ordinary", "ordinary"]);
});

test("a path in the client's URL that no proxy removes stays part of each stream's name", async () => {
  const sharing = await SharingClient.probed(`${node.pico}/tenant`);
  const streams = await sharing.newStreams(2);
  expect(await sharing.appendToEach(streams)).toEqual(["ordinary", "ordinary"]);
  const stored = await Array.fromAsync(new SharingClient(node.pico).client.list({ prefix: "/tenant/" }));
  expect(stored.map(({ tail }) => tail)).toEqual([2, 2, 2, 2]);
});
