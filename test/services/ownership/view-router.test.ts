import { describe, expect, test } from "bun:test";
import { type RegistrationName, sameRegistration } from "../../../src/domain/identity/registration.ts";
import { OWNER_SILENCE_MS } from "../../../src/domain/limits.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import type { RoutingMode } from "../../../src/services/ownership/router.ts";
import { TRANSFER_NOTICE_MS } from "../../../src/services/ownership/transfer-wait.ts";
import { ROUTE_CATCH_UP_MS } from "../../../src/services/ownership/view-freshness.ts";
import { TRANSFER_HOLD_MS, ViewRouter } from "../../../src/services/ownership/view-router.ts";
import { DirectMetadata } from "../../support/direct-metadata.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const OWNER = { nodeId: 1, nodeEpoch: 1 };
const OTHER = { nodeId: 2, nodeEpoch: 1 };
const THIRD = { nodeId: 3, nodeEpoch: 1 };

interface RouterOptions {
  readonly mode?: RoutingMode;
  readonly isInUse?: boolean;
  readonly silentForMs?: (name: RegistrationName) => number;
  /** The view's age, and what a catch-up does. */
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
      liveness: { silentForMs, isUnreachable: () => false, takesStreams: (name) => silentForMs(name) < OWNER_SILENCE_MS },
    });
  const release = () => propose({ type: "release_stream", streamId, walNumber: 0, deadlineMs: null });
  const startTransfer = (toNodeId: number) =>
    propose({ type: "start_transfer", streamId, toNodeId, deadlineMs: metadata.databaseNowMs() + 60_000 });
  return { clock, metadata, propose, routerOf, release, startTransfer, streamId };
}

test("streams that are owned here, unowned or unknown are served here", async () => {
  const { routerOf, release } = await setUp();
  expect(await routerOf(OWNER).route("/a", "pico")).toEqual({ kind: "here" });
  expect(await routerOf(OTHER).route("/unknown", "pico")).toEqual({ kind: "here" });
  expect(await release()).toMatchObject({ applied: true });
  expect(await routerOf(OTHER).route("/a", "pico")).toEqual({ kind: "here" });
});

test("a stopped node's stream is routed to a node with all of its listeners, if one is available", async () => {
  const { metadata, propose, routerOf } = await setUp();
  expect(await propose({ type: "end", victim: OWNER, lastNumber: 0, successor: null })).toMatchObject({ applied: true });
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

test("nodes that lack the same listener do not redirect a stopped node's stream to each other", async () => {
  const { metadata, propose, routerOf } = await setUp();
  await propose({ type: "end", victim: OWNER, lastNumber: 0, successor: null });
  for (const nodeId of [4, 5]) {
    metadata.addresses = { pico: `http://n${nodeId}:1`, durableStreams: null, admin: null };
    metadata.register({ nodeId, nodeEpoch: 1 });
  }
  const silentForMs = ({ nodeId }: RegistrationName) => (nodeId < 4 ? OWNER_SILENCE_MS : 0);
  expect(await routerOf({ nodeId: 4, nodeEpoch: 1 }, { silentForMs }).route("/a", "pico")).toEqual({ kind: "here" });
});

test("a peer's stream is routed to its listener for the same protocol", async () => {
  const { routerOf } = await setUp();
  expect(await routerOf(OTHER).route("/a", "pico")).toEqual({ kind: "elsewhere", address: "http://n1:1", node: OWNER });
  expect(await routerOf(OTHER).route("/a", "durableStreams")).toEqual({ kind: "elsewhere", address: "http://n1:2", node: OWNER });
});

test("local mode rejects a request for a peer's stream and names the owner", async () => {
  const { routerOf } = await setUp();
  const route = await routerOf(OTHER, { mode: "local" }).route("/a", "pico");
  expect(route).toMatchObject({ kind: "unavailable", retryAfterSeconds: 1, reason: expect.stringContaining("node 1") });
});

test("a stream whose owner is fenced but not yet recovered is unavailable on every node", async () => {
  const { metadata, routerOf } = await setUp();
  metadata.register({ nodeId: 1, nodeEpoch: 2 });
  for (const self of [{ nodeId: 1, nodeEpoch: 2 }, OTHER]) {
    expect(await routerOf(self).route("/a", "pico")).toMatchObject({ kind: "unavailable", retryAfterSeconds: 1 });
  }
  expect(routerOf(OTHER).isLost(OWNER)).toBe(true);
});

test("a node that ended gracefully is not lost, but a fenced or unknown one is", async () => {
  const { metadata, propose, routerOf } = await setUp();
  const router = routerOf(OTHER);
  expect(await propose({ type: "end", victim: OWNER, lastNumber: 0, successor: null })).toMatchObject({ applied: true });
  expect(router.isLost(OWNER)).toBe(false);
  metadata.register({ nodeId: 3, nodeEpoch: 2 });
  expect(await propose({ type: "end", victim: THIRD, lastNumber: 0, successor: null })).toMatchObject({ applied: true });
  expect(metadata.view.registration(THIRD)?.state).toBe("ended");
  expect(router.isLost(THIRD)).toBe(true);
  expect(router.isLost({ nodeId: 9, nodeEpoch: 1 })).toBe(true);
});

test("a stream owned by another incarnation of this node is unavailable instead of redirected", async () => {
  const { routerOf } = await setUp();
  expect((await routerOf({ nodeId: 1, nodeEpoch: 0 }).route("/a", "pico")).kind).toBe("unavailable");
});

test("a stream in use here is served here, whatever the view says", async () => {
  const { metadata, routerOf } = await setUp();
  metadata.register({ nodeId: 1, nodeEpoch: 2 });
  expect(await routerOf(OTHER, { isInUse: true }).route("/a", "pico")).toEqual({ kind: "here" });
});

test("clients are sent to an owner whose heartbeat is slightly late, but not to a silent one", async () => {
  const { routerOf } = await setUp();
  let silentMs = OWNER_SILENCE_MS - 1;
  const router = routerOf(OTHER, { silentForMs: (name) => (sameRegistration(name, OWNER) ? silentMs : 0) });
  expect((await router.route("/a", "pico")).kind).toBe("elsewhere");
  expect(router.isLost(OWNER)).toBe(false);
  silentMs = OWNER_SILENCE_MS;
  expect(await router.route("/a", "pico")).toMatchObject({ kind: "unavailable", retryAfterSeconds: 1 });
  expect(router.isLost(OWNER)).toBe(true);
});

test("a write waits longer for a silent node whose failover timeout is raised, and a read does not", async () => {
  const { metadata, routerOf } = await setUp();
  const patient = { nodeId: 9, nodeEpoch: 1 };
  metadata.register(patient, 60_000);
  let silentMs = OWNER_SILENCE_MS;
  const router = routerOf(OTHER, { silentForMs: () => silentMs });
  expect(router.isLost(OWNER, { hasWrite: true })).toBe(true);
  expect(router.isLost(patient, { hasWrite: false })).toBe(true);
  expect(router.isLost(patient, { hasWrite: true })).toBe(false);
  silentMs = 57_000;
  expect(router.isLost(patient, { hasWrite: true })).toBe(true);
});

test("a stream is unavailable if its owner lacks the protocol's listener or has this node's address", async () => {
  const { metadata, routerOf } = await setUp();
  metadata.addresses = { pico: "http://n1:1", durableStreams: null, admin: null };
  metadata.register({ nodeId: 4, nodeEpoch: 1 });
  expect((await routerOf({ nodeId: 4, nodeEpoch: 1 }).route("/a", "pico")).kind).toBe("unavailable");
  const streamId = metadata.view.registration({ nodeId: 4, nodeEpoch: 1 })?.streamIdBlocks[0] ?? 0;
  const settings = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null };
  await metadata.propose({ type: "create_stream", streamId, name: "/b", settings, isClosed: false, fork: null }).outcome;
  expect((await routerOf(OTHER).route("/b", "durableStreams")).kind).toBe("unavailable");
});

describe("a lagging view", () => {
  test("is refreshed before a redirect, because the stream may be moving to this node", async () => {
    const { routerOf, startTransfer, release } = await setUp();
    const catchUp = async () => void (await startTransfer(2));
    const route = routerOf(OTHER, { viewAgeMs: TRANSFER_NOTICE_MS + 1, catchUp }).route("/a", "pico");
    expect(route).toBeInstanceOf(Promise);
    await release();
    expect(await route).toEqual({ kind: "here" });
  });

  test("is not refreshed if the stream is served here or the view is within the notice period", async () => {
    const { routerOf } = await setUp();
    const catchUp = () => Promise.reject(new Error("the database was asked"));
    expect(routerOf(OWNER, { viewAgeMs: TRANSFER_NOTICE_MS + 1, catchUp }).route("/a", "pico")).toEqual({ kind: "here" });
    expect(routerOf(OTHER, { viewAgeMs: TRANSFER_NOTICE_MS, catchUp }).route("/a", "pico")).toMatchObject({ node: OWNER });
  });

  test("is used anyway if the refresh times out, and is not refreshed again for a while", async () => {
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

describe("a stream being transferred", () => {
  test("reverts to its owner at the deadline, while other nodes allow a margin to avoid a redirect loop", async () => {
    const { clock, metadata, propose, routerOf, streamId } = await setUp();
    await propose({ type: "start_transfer", streamId, toNodeId: 2, deadlineMs: metadata.databaseNowMs() + 1000 });
    await clock.advance(1000);
    expect(routerOf(OWNER).route("/a", "pico")).toEqual({ kind: "here" });
    const route = routerOf(OTHER).route("/a", "pico");
    expect(route).toBeInstanceOf(Promise);
    await propose({ type: "finish_transfer", streamId });
    expect(await route).toMatchObject({ kind: "elsewhere", node: OWNER });
  });

  test("is routed to the target by the owner and other nodes after the notice period", async () => {
    const { clock, routerOf, startTransfer } = await setUp();
    expect(await startTransfer(2)).toMatchObject({ applied: true });
    for (const self of [OWNER, THIRD]) {
      const router = routerOf(self, { isInUse: sameRegistration(self, OWNER) });
      const route = router.route("/a", "pico");
      expect(route).toBeInstanceOf(Promise);
      await clock.advance(TRANSFER_NOTICE_MS);
      expect(await route).toEqual({ kind: "elsewhere", address: "http://n2:1", node: OTHER });
      // The notice period has passed, so later requests are not held.
      expect(router.route("/a", "pico")).toEqual({ kind: "elsewhere", address: "http://n2:1", node: OTHER });
    }
  });

  test("gets a new notice period for each transfer, even to the same target", async () => {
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

  test("is held by a target that no longer accepts streams, because the owner may still send clients there", async () => {
    const { routerOf, startTransfer, release } = await setUp();
    await startTransfer(2);
    const silentForMs = (name: RegistrationName) => (sameRegistration(name, OTHER) ? OWNER_SILENCE_MS : 0);
    const route = routerOf(OTHER, { silentForMs }).route("/a", "pico");
    expect(route).toBeInstanceOf(Promise);
    await release();
    expect(await route).toEqual({ kind: "here" });
  });

  test("is held by its target only until a timeout", async () => {
    const { clock, routerOf, startTransfer } = await setUp();
    await startTransfer(2);
    const route = routerOf(OTHER).route("/a", "pico");
    await clock.advance(TRANSFER_HOLD_MS);
    expect(await route).toMatchObject({ kind: "unavailable", retryAfterSeconds: 1 });
  });

  test("is routed to its owner again if the transfer is cancelled", async () => {
    const { propose, routerOf, startTransfer, streamId } = await setUp();
    await startTransfer(2);
    const route = routerOf(OTHER).route("/a", "pico");
    expect(await propose({ type: "finish_transfer", streamId })).toMatchObject({ applied: true });
    expect(await route).toEqual({ kind: "elsewhere", address: "http://n1:1", node: OWNER });
  });

  test("is still routed to its owner while the target is silent", async () => {
    const { routerOf, startTransfer } = await setUp();
    await startTransfer(2);
    const silentForMs = (name: RegistrationName) => (sameRegistration(name, OTHER) ? OWNER_SILENCE_MS : 0);
    expect(await routerOf(OWNER, { silentForMs }).route("/a", "pico")).toEqual({ kind: "here" });
    expect(await routerOf(THIRD, { silentForMs }).route("/a", "pico")).toMatchObject({ kind: "elsewhere", node: OWNER });
  });
});
