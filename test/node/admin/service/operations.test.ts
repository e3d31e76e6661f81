import { expect, test } from "bun:test";
import { PROPOSAL_WAIT_MS } from "../../../../src/domain/limits.ts";
import { messageOf } from "../../../../src/lib/errors.ts";
import { type AdminServiceDeps, createAdminService } from "../../../../src/node/admin/service/admin-service.ts";
import { describeNodes } from "../../../../src/node/admin/service/nodes.ts";
import { removeNode, requestTransfer, setNodeSlots } from "../../../../src/node/admin/service/operations.ts";
import { MemoryWal } from "../../../engine/wal/wal-fixtures.ts";
import { bodies, create, NodeGroup, ownerOf, propose } from "../../../services/ownership/node-group.ts";
import { codeOf } from "../../../support/code-of.ts";
import { NO_ADDRESSES } from "../../../support/core-settings.ts";
import { settled } from "../../../support/manual-clock.ts";

const TEST_MS = 60_000;

test(
  "any node accepts a transfer, a repeat is idempotent, and invalid ones are rejected with a specific code",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await create(first, "/a", ["a0"]);
    // Let each node receive the other's heartbeat.
    await group.clock.advance(2000);
    const transfer = (stream: string, toNode: number) => settled(requestTransfer(second, group.clock, { stream, toNode }));
    expect(await codeOf(() => transfer("/none", 2))).toBe("not_found");
    expect(await codeOf(() => transfer("/a", 1))).toBe("bad_request");
    expect(await codeOf(() => transfer("/a", 9))).toBe("bad_request");
    await propose(first, { type: "resize", nodeId: 2, slots: 0 });
    await group.until("node 2 applies the resize", () => second.metadata.view.node(2)?.slots === 0);
    expect(await codeOf(() => transfer("/a", 2))).toBe("bad_request");
    await propose(first, { type: "resize", nodeId: 2, slots: 1 });
    const { streamId } = first.metadata.view.streamByName("/a") ?? { streamId: 0 };
    const response = { stream: "/a", streamId, toNode: 2, pending: true as const };
    const both = settled(
      Promise.all([
        requestTransfer(second, group.clock, { stream: "/a", toNode: 2 }),
        requestTransfer(first, group.clock, { stream: "/a", toNode: 2 }),
      ]),
    );
    expect(await both).toEqual([response, response]);
    await group.until("node 2 owns the stream", () => ownerOf(second, "/a") === 2);
    expect(await bodies(second, "/a")).toEqual(["a0"]);
  },
  TEST_MS,
);

test(
  "a transfer to an unresponsive node is rejected before the stream is marked",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2, { failoverTimeoutMs: 60_000 });
    await create(first, "/a");
    second.abandon();
    await group.clock.advance(4000);
    const code = codeOf(() => requestTransfer(first, group.clock, { stream: "/a", toNode: 2 }));
    await group.clock.advance(3000);
    expect(await settled(code)).toBe("unavailable");
    expect(first.metadata.view.streamByName("/a")?.transfer).toBeNull();
  },
  TEST_MS,
);

test(
  "a transfer from a dead node with a local WAL is rejected before the stream is marked",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.open(2, {}, Object.assign(new MemoryWal(), { kind: "local" as const }));
    await settled(second.start(NO_ADDRESSES));
    await create(second, "/a");
    await group.until("node 1 sees the owner", () => ownerOf(first, "/a") === 2);
    second.abandon();
    await group.clock.advance(10_000);
    expect(first.metadata.view.currentRegistration(2)?.state).toBe("live");
    const code = codeOf(() => requestTransfer(first, group.clock, { stream: "/a", toNode: 1 }));
    await group.clock.advance(3000);
    expect(await settled(code)).toBe("unavailable");
    expect(first.metadata.view.streamByName("/a")?.transfer).toBeNull();
  },
  TEST_MS,
);

test(
  "a second transfer of a stream to another node is a conflict",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    await group.start(2);
    await group.start(3);
    await create(first, "/a");
    const requests = Promise.allSettled([2, 3].map((toNode) => requestTransfer(first, group.clock, { stream: "/a", toNode })));
    // Let node 1 receive the other nodes' heartbeats.
    await group.clock.advance(2000);
    const both = await settled(requests);
    expect(both.map(({ status }) => status)).toEqual(["fulfilled", "rejected"]);
    expect(both[1]).toMatchObject({ reason: { code: "conflict" } });
  },
  TEST_MS,
);

test(
  "slots can be set, and a node can be removed only after it ends, and rejoins when restarted",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await group.clock.advance(1000);
    expect(await settled(setNodeSlots(first.metadata, 2, 7, 1))).toMatchObject({ nodeId: 2, slots: 7, local: false, state: "live" });
    expect(await codeOf(() => settled(setNodeSlots(first.metadata, 9, 7, 1)))).toBe("not_found");
    expect(await codeOf(() => settled(removeNode(first, 9)))).toBe("not_found");
    expect(await codeOf(() => settled(removeNode(first, 2)))).toBe("conflict");
    await settled(second.stop());
    await group.until("node 2 has ended", () => first.metadata.view.currentRegistration(2)?.state === "ended");
    expect(await settled(removeNode(first, 2))).toEqual({ nodeId: 2, removed: true });
    expect(describeNodes(first.metadata, 1).nodes.map(({ nodeId }) => nodeId)).toEqual([1]);
    expect(await codeOf(() => settled(removeNode(first, 2)))).toBe("not_found");
    expect(await codeOf(() => settled(setNodeSlots(first.metadata, 2, 1, 1)))).toBe("not_found");
    await group.start(2);
    await group.until("node 2 has rejoined", () => describeNodes(first.metadata, 1).nodes.length === 2);
  },
  TEST_MS,
);

test(
  "remove-node reports a dead node with a local WAL as unresponsive, not as running",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.open(2, {}, Object.assign(new MemoryWal(), { kind: "local" as const }));
    await settled(second.start(NO_ADDRESSES));
    await group.clock.advance(2000);
    const rejection = () => settled(removeNode(first, 2).catch(messageOf));
    expect(await rejection()).toContain("is live; stop it first");
    second.abandon();
    await group.clock.advance(90_000);
    expect(await rejection()).toMatch(/has sent no heartbeat for (89|90) s.*--accept-missing/);
  },
  TEST_MS,
);

test(
  "an operation times out with unknown_outcome if the database does not respond",
  async () => {
    using group = new NodeGroup();
    const core = await group.start(1);
    await create(core, "/a");
    Object.assign(core.metadata, { propose: () => ({ outcome: new Promise(() => {}) }) });
    const deps: Partial<AdminServiceDeps> = { clock: group.clock, core: () => core };
    const source = createAdminService({ ...deps, settings: { nodeId: 1 } } as AdminServiceDeps);
    const requests = [
      () => source.setSlots(1, 2),
      () => source.removeNode(1),
      () => source.transfer({ stream: "/a", toNode: 1 }),
      () => source.setGcHold({ holdSeconds: 60 }),
    ];
    const codes: (string | null)[] = [];
    for (const request of requests) void codeOf(request).then((code) => codes.push(code));
    await group.clock.advance(PROPOSAL_WAIT_MS - 1000);
    expect(codes).toEqual([]);
    await group.clock.advance(2000);
    expect(codes).toEqual(requests.map(() => "unknown_outcome"));
  },
  TEST_MS,
);

test(
  "a transfer and a drain warn if the other node lacks a listener",
  async () => {
    using group = new NodeGroup();
    const first = await group.startReachable(1);
    await create(first, "/a");
    await group.start(2);
    await group.clock.advance(2000);
    const drain = () => settled(setNodeSlots(first.metadata, 1, 0, 1));
    expect((await drain()).warning).toContain("cannot move, because node 2 has no Pico listener");
    const { warning } = await settled(requestTransfer(first, group.clock, { stream: "/a", toNode: 2 }));
    expect(warning).toContain("node 2 has no Pico listener");
    await group.startReachable(3);
    expect(await drain()).not.toHaveProperty("warning");
  },
  TEST_MS,
);
