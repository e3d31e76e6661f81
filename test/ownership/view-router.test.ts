import { describe, expect, test } from "bun:test";
import { type RegistrationName, sameRegistration } from "../../src/lib/identity/registration.ts";
import { OWNER_SILENCE_MS } from "../../src/lib/limits.ts";
import type { Command } from "../../src/metadata/commands/command.ts";
import { TRANSFER_NOTICE_MS } from "../../src/ownership/limits.ts";
import type { RoutingMode } from "../../src/ownership/router.ts";
import { ROUTE_CATCH_UP_MS } from "../../src/ownership/view-freshness.ts";
import { TRANSFER_HOLD_MS, ViewRouter } from "../../src/ownership/view-router.ts";
import { DirectMetadata } from "../support/direct-metadata.ts";
import { ManualClock } from "../support/manual-clock.ts";

const OWNER = { nodeId: 1, nodeEpoch: 1 };
const OTHER = { nodeId: 2, nodeEpoch: 1 };
const THIRD = { nodeId: 3, nodeEpoch: 1 };

interface RouterOptions {
  readonly mode?: RoutingMode;
  readonly isInUse?: boolean;
  readonly silentForMs?: (name: RegistrationName) => number;
  /** How old the view is, and what a look at the log's head brings. */
  readonly viewAgeMs?: number;
  readonly catchUp?: () => Promise<void>;
}

async function setUp() {
  const clock = new ManualClock();
  const metadata = new DirectMetadata(clock);
  for (const node of [THIRD, OTHER, OWNER]) {
    metadata.addresses = { pico: `http://n${node.nodeId}:1`, durableStreams: `http://n${node.nodeId}:2`, admin: null };
    metadata.register(node);
  }
  const streamId = metadata.view.registration(OWNER)?.streamIdBlocks[0] ?? 0;
  const settings = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null };
  const propose = (command: Command) => metadata.propose(command).outcome;
  await propose({ type: "create_stream", streamId, name: "/a", settings, isClosed: false, fork: null });
  const routerOf = (
    self: RegistrationName,
    { mode = "redirect", isInUse = false, silentForMs = () => 0, viewAgeMs = 0, catchUp = async () => {} }: RouterOptions = {},
  ) =>
    new ViewRouter({
      metadata: {
        view: metadata.view,
        viewAgeMs,
        catchUp,
        registration: self,
        databaseNowMs: () => metadata.databaseNowMs(),
        onApplied: (listener) => metadata.onApplied(listener),
      },
      clock,
      nodeId: self.nodeId,
      mode,
      isOwn: (name) => sameRegistration(name, self),
      isInUse: () => isInUse,
      liveness: { silentForMs, takesStreams: (name) => silentForMs(name) < OWNER_SILENCE_MS },
    });
  const release = () => propose({ type: "release_stream", streamId, walNumber: 0, deadlineMs: null });
  const startTransfer = (toNodeId: number) =>
    propose({ type: "start_transfer", streamId, toNodeId, deadlineMs: metadata.databaseNowMs() + 60_000 });
  return { clock, metadata, propose, routerOf, release, startTransfer, streamId };
}

test("a stream of ours, one that nobody owns, and an unknown name are served here", async () => {
  const { routerOf, release } = await setUp();
  expect(await routerOf(OWNER).route("/a", "pico")).toEqual({ kind: "here" });
  expect(await routerOf(OTHER).route("/unknown", "pico")).toEqual({ kind: "here" });
  expect(await release()).toMatchObject({ applied: true });
  expect(await routerOf(OTHER).route("/a", "pico")).toEqual({ kind: "here" });
});

test("what a stopped node left goes to a node with all of its listeners, where there is one to send a client to", async () => {
  const { metadata, propose, routerOf } = await setUp();
  expect(await propose({ type: "end", victim: OWNER, lastNumber: 0, heir: null })).toMatchObject({ applied: true });
  const picoOnly = { nodeId: 4, nodeEpoch: 1 };
  metadata.addresses = { pico: "http://n4:1", durableStreams: null, admin: null };
  metadata.register(picoOnly);
  const silentForMs = (name: RegistrationName) => (name.nodeId === THIRD.nodeId ? OWNER_SILENCE_MS : 0);
  expect(await routerOf(picoOnly, { silentForMs }).route("/a", "pico")).toEqual({ kind: "elsewhere", address: "http://n2:1", node: OTHER });
  expect(await routerOf(OTHER).route("/a", "pico")).toEqual({ kind: "here" });
  expect(await routerOf(picoOnly, { silentForMs: () => OWNER_SILENCE_MS }).route("/a", "pico")).toEqual({ kind: "here" });
  expect(await routerOf(picoOnly, { mode: "local" }).route("/a", "pico")).toEqual({ kind: "here" });
});

test("a released stream goes to a node with more listeners, because its clients may use any of them", async () => {
  const { metadata, release, routerOf } = await setUp();
  await release();
  const picoOnly = { nodeId: 4, nodeEpoch: 1 };
  metadata.addresses = { pico: "http://n4:1", durableStreams: null, admin: null };
  metadata.register(picoOnly);
  expect(await routerOf(picoOnly).route("/a", "pico")).toMatchObject({ kind: "elsewhere", node: THIRD });
  expect(await routerOf(THIRD).route("/a", "pico")).toEqual({ kind: "here" });
});

test("nodes that lack the same listener do not send each other what a stopped node left", async () => {
  const { metadata, propose, routerOf } = await setUp();
  await propose({ type: "end", victim: OWNER, lastNumber: 0, heir: null });
  for (const nodeId of [4, 5]) {
    metadata.addresses = { pico: `http://n${nodeId}:1`, durableStreams: null, admin: null };
    metadata.register({ nodeId, nodeEpoch: 1 });
  }
  const silentForMs = ({ nodeId }: RegistrationName) => (nodeId < 4 ? OWNER_SILENCE_MS : 0);
  expect(await routerOf({ nodeId: 4, nodeEpoch: 1 }, { silentForMs }).route("/a", "pico")).toEqual({ kind: "here" });
});

test("a stream of another node is there, at its listener of the same protocol", async () => {
  const { routerOf } = await setUp();
  expect(await routerOf(OTHER).route("/a", "pico")).toEqual({ kind: "elsewhere", address: "http://n1:1", node: OWNER });
  expect(await routerOf(OTHER).route("/a", "durableStreams")).toEqual({ kind: "elsewhere", address: "http://n1:2", node: OWNER });
});

test("a local router refuses a stream of another node, and says whose it is", async () => {
  const { routerOf } = await setUp();
  const route = await routerOf(OTHER, { mode: "local" }).route("/a", "pico");
  expect(route).toMatchObject({ kind: "unavailable", retryAfterSeconds: 1, reason: expect.stringContaining("node 1") });
});

test("a stream of a node that is fenced and not recovered cannot be served by anybody", async () => {
  const { metadata, routerOf } = await setUp();
  metadata.register({ nodeId: 1, nodeEpoch: 2 });
  for (const self of [{ nodeId: 1, nodeEpoch: 2 }, OTHER]) {
    expect(await routerOf(self).route("/a", "pico")).toMatchObject({ kind: "unavailable", retryAfterSeconds: 1 });
  }
  expect(routerOf(OTHER).isLost(OWNER)).toBe(true);
});

test("a node that has ended by itself still answers what it was asked; one that was fenced before may never", async () => {
  const { metadata, propose, routerOf } = await setUp();
  const router = routerOf(OTHER);
  expect(await propose({ type: "end", victim: OWNER, lastNumber: 0, heir: null })).toMatchObject({ applied: true });
  expect(router.isLost(OWNER)).toBe(false);
  metadata.register({ nodeId: 3, nodeEpoch: 2 });
  expect(await propose({ type: "end", victim: THIRD, lastNumber: 0, heir: null })).toMatchObject({ applied: true });
  expect(metadata.view.registration(THIRD)?.state).toBe("ended");
  expect(router.isLost(THIRD)).toBe(true);
  expect(router.isLost({ nodeId: 9, nodeEpoch: 1 })).toBe(true);
});

test("a stream of another life of this node is not redirected, for that would lead back here", async () => {
  const { routerOf } = await setUp();
  expect((await routerOf({ nodeId: 1, nodeEpoch: 0 }).route("/a", "pico")).kind).toBe("unavailable");
});

test("a stream in use here is served here, whatever the view says", async () => {
  const { metadata, routerOf } = await setUp();
  metadata.register({ nodeId: 1, nodeEpoch: 2 });
  expect(await routerOf(OTHER, { isInUse: true }).route("/a", "pico")).toEqual({ kind: "here" });
});

test("nobody is sent to an owner that is not heard of, and to one that is a moment late they are", async () => {
  const { routerOf } = await setUp();
  let silentMs = OWNER_SILENCE_MS - 1;
  const router = routerOf(OTHER, { silentForMs: (name) => (sameRegistration(name, OWNER) ? silentMs : 0) });
  expect((await router.route("/a", "pico")).kind).toBe("elsewhere");
  expect(router.isLost(OWNER)).toBe(false);
  silentMs = OWNER_SILENCE_MS;
  expect(await router.route("/a", "pico")).toMatchObject({ kind: "unavailable", retryAfterSeconds: 1 });
  expect(router.isLost(OWNER)).toBe(true);
});

test("an owner without a listener of the protocol, or at this node's own address, is nowhere to be sent to", async () => {
  const { metadata, routerOf } = await setUp();
  metadata.addresses = { pico: "http://n1:1", durableStreams: null, admin: null };
  metadata.register({ nodeId: 4, nodeEpoch: 1 });
  expect((await routerOf({ nodeId: 4, nodeEpoch: 1 }).route("/a", "pico")).kind).toBe("unavailable");
  const streamId = metadata.view.registration({ nodeId: 4, nodeEpoch: 1 })?.streamIdBlocks[0] ?? 0;
  const settings = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null };
  await metadata.propose({ type: "create_stream", streamId, name: "/b", settings, isClosed: false, fork: null }).outcome;
  expect((await routerOf(OTHER).route("/b", "durableStreams")).kind).toBe("unavailable");
});

describe("a view that lags", () => {
  test("is brought to the log's head before anybody is sent away: the stream may be on its way here", async () => {
    const { routerOf, startTransfer, release } = await setUp();
    const catchUp = async () => void (await startTransfer(2));
    const route = routerOf(OTHER, { viewAgeMs: TRANSFER_NOTICE_MS + 1, catchUp }).route("/a", "pico");
    expect(route).toBeInstanceOf(Promise);
    await release();
    expect(await route).toEqual({ kind: "here" });
  });

  test("is asked for nothing where the stream is served here, and trusted while it is younger than what others wait", async () => {
    const { routerOf } = await setUp();
    const catchUp = () => Promise.reject(new Error("the database was asked"));
    expect(routerOf(OWNER, { viewAgeMs: TRANSFER_NOTICE_MS + 1, catchUp }).route("/a", "pico")).toEqual({ kind: "here" });
    expect(routerOf(OTHER, { viewAgeMs: TRANSFER_NOTICE_MS, catchUp }).route("/a", "pico")).toMatchObject({ node: OWNER });
  });

  test("routes all the same where the database does not answer, and for a while without asking it", async () => {
    const { clock, routerOf } = await setUp();
    let asked = 0;
    const catchUp = () => {
      asked += 1;
      return new Promise<void>(() => {});
    };
    const router = routerOf(OTHER, { viewAgeMs: 60_000, catchUp });
    const route = router.route("/a", "pico");
    await clock.advance(ROUTE_CATCH_UP_MS);
    expect(await route).toMatchObject({ kind: "elsewhere", node: OWNER });
    expect(router.route("/a", "pico")).toMatchObject({ kind: "elsewhere", node: OWNER });
    await clock.advance(ROUTE_CATCH_UP_MS);
    expect(router.route("/a", "pico")).toBeInstanceOf(Promise);
    expect(asked).toBe(2);
  });
});

describe("a stream on its way to another node", () => {
  test("is the owner's again by its word: others hold its deadline for later, so that nobody is sent in a circle", async () => {
    const { clock, metadata, propose, routerOf, streamId } = await setUp();
    await propose({ type: "start_transfer", streamId, toNodeId: 2, deadlineMs: metadata.databaseNowMs() + 1000 });
    await clock.advance(1000);
    expect(routerOf(OWNER).route("/a", "pico")).toEqual({ kind: "here" });
    const route = routerOf(OTHER).route("/a", "pico");
    expect(route).toBeInstanceOf(Promise);
    await propose({ type: "finish_transfer", streamId });
    expect(await route).toMatchObject({ kind: "elsewhere", node: OWNER });
  });

  test("is that node's to answer, for its owner and for others, once the target has had time to hear of it", async () => {
    const { clock, routerOf, startTransfer } = await setUp();
    expect(await startTransfer(2)).toMatchObject({ applied: true });
    for (const self of [OWNER, THIRD]) {
      const router = routerOf(self, { isInUse: sameRegistration(self, OWNER) });
      const route = router.route("/a", "pico");
      expect(route).toBeInstanceOf(Promise);
      await clock.advance(TRANSFER_NOTICE_MS);
      expect(await route).toEqual({ kind: "elsewhere", address: "http://n2:1", node: OTHER });
      // Known since: not held again.
      expect(router.route("/a", "pico")).toEqual({ kind: "elsewhere", address: "http://n2:1", node: OTHER });
    }
  });

  test("has the target told of each transfer anew, also where the stream went there before", async () => {
    const { clock, metadata, propose, routerOf, startTransfer, streamId } = await setUp();
    const router = routerOf(OWNER);
    for (let times = 0; times < 2; times++) {
      await startTransfer(2);
      const route = router.route("/a", "pico");
      expect([times, route instanceof Promise]).toEqual([times, true]);
      await clock.advance(TRANSFER_NOTICE_MS);
      expect(await route).toMatchObject({ node: OTHER });
      await propose({ type: "finish_transfer", streamId });
      expect(metadata.view.transferringCount).toBe(0);
    }
  });

  test("is held by its target until it is released, and then served there", async () => {
    const { routerOf, startTransfer, release } = await setUp();
    await startTransfer(2);
    const route = routerOf(OTHER).route("/a", "pico");
    expect(route).toBeInstanceOf(Promise);
    await release();
    expect(await route).toEqual({ kind: "here" });
  });

  test("is held by a target that takes none any more, as its owner may not have heard of that and would send clients back", async () => {
    const { routerOf, startTransfer, release } = await setUp();
    await startTransfer(2);
    const silentForMs = (name: RegistrationName) => (sameRegistration(name, OTHER) ? OWNER_SILENCE_MS : 0);
    const route = routerOf(OTHER, { silentForMs }).route("/a", "pico");
    expect(route).toBeInstanceOf(Promise);
    await release();
    expect(await route).toEqual({ kind: "here" });
  });

  test("is held by its target no longer than a bound", async () => {
    const { clock, routerOf, startTransfer } = await setUp();
    await startTransfer(2);
    const route = routerOf(OTHER).route("/a", "pico");
    await clock.advance(TRANSFER_HOLD_MS);
    expect(await route).toMatchObject({ kind: "unavailable", retryAfterSeconds: 1 });
  });

  test("is its owner's again when the transfer ends without a move", async () => {
    const { propose, routerOf, startTransfer, streamId } = await setUp();
    await startTransfer(2);
    const route = routerOf(OTHER).route("/a", "pico");
    expect(await propose({ type: "finish_transfer", streamId })).toMatchObject({ applied: true });
    expect(await route).toEqual({ kind: "elsewhere", address: "http://n1:1", node: OWNER });
  });

  test("stays its owner's to answer while nobody hears of the target", async () => {
    const { routerOf, startTransfer } = await setUp();
    await startTransfer(2);
    const silentForMs = (name: RegistrationName) => (sameRegistration(name, OTHER) ? OWNER_SILENCE_MS : 0);
    expect(await routerOf(OWNER, { silentForMs }).route("/a", "pico")).toEqual({ kind: "here" });
    expect(await routerOf(THIRD, { silentForMs }).route("/a", "pico")).toMatchObject({ kind: "elsewhere", node: OWNER });
  });
});
