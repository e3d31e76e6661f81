import { expect, test } from "bun:test";
import { type AdminSourceParts, createAdminSource } from "../../../src/admin/service/node-admin-service.ts";
import { describeNodes } from "../../../src/admin/service/nodes.ts";
import { orderRemoval, orderSlots, orderTransfer } from "../../../src/admin/service/operations.ts";
import { messageOf } from "../../../src/lib/errors.ts";
import { PROPOSAL_WAIT_MS } from "../../../src/lib/limits.ts";
import { MemoryWal } from "../../engine/wal/wal-fixtures.ts";
import { bodies, create, NodeGroup, ownerOf, propose } from "../../ownership/node-group.ts";
import { codeOf } from "../../support/code-of.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { settled } from "../../support/manual-clock.ts";

const TEST_MS = 60_000;

test(
  "a transfer is ordered at any node, once or again; what cannot be is refused by name",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await create(first, "/a", ["a0"]);
    // Each hears that the other serves.
    await group.clock.advance(2000);
    const order = (stream: string, toNode: number) => settled(orderTransfer(second, group.clock, { stream, toNode }));
    expect(await codeOf(() => order("/none", 2))).toBe("not_found");
    expect(await codeOf(() => order("/a", 1))).toBe("bad_request");
    expect(await codeOf(() => order("/a", 9))).toBe("bad_request");
    await propose(first, { type: "resize", nodeId: 2, slots: 0 });
    await group.until("the second knows its slots", () => second.metadata.view.node(2)?.slots === 0);
    expect(await codeOf(() => order("/a", 2))).toBe("bad_request");
    await propose(first, { type: "resize", nodeId: 2, slots: 1 });
    const { streamId } = first.metadata.view.streamByName("/a") ?? { streamId: 0 };
    const answer = { stream: "/a", streamId, toNode: 2, pending: true as const };
    const both = settled(
      Promise.all([
        orderTransfer(second, group.clock, { stream: "/a", toNode: 2 }),
        orderTransfer(first, group.clock, { stream: "/a", toNode: 2 }),
      ]),
    );
    expect(await both).toEqual([answer, answer]);
    await group.until("it is the second's", () => ownerOf(second, "/a") === 2);
    expect(await bodies(second, "/a")).toEqual(["a0"]);
  },
  TEST_MS,
);

test(
  "a transfer to a node that is not heard of is refused before the stream is marked",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2, { failoverTimeoutMs: 60_000 });
    await create(first, "/a");
    second.abandon();
    await group.clock.advance(4000);
    const code = codeOf(() => orderTransfer(first, group.clock, { stream: "/a", toNode: 2 }));
    await group.clock.advance(3000);
    expect(await settled(code)).toBe("unavailable");
    expect(first.metadata.view.streamByName("/a")?.transfer).toBeNull();
  },
  TEST_MS,
);

test(
  "a transfer away from a dead node whose log nobody else can read is refused before the stream is marked",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.open(2, {}, Object.assign(new MemoryWal(), { kind: "local" as const }));
    await settled(second.start(NO_ADDRESSES));
    await create(second, "/a");
    await group.until("the first knows it", () => ownerOf(first, "/a") === 2);
    second.abandon();
    await group.clock.advance(10_000);
    expect(first.metadata.view.currentRegistration(2)?.state).toBe("live");
    const code = codeOf(() => orderTransfer(first, group.clock, { stream: "/a", toNode: 1 }));
    await group.clock.advance(3000);
    expect(await settled(code)).toBe("unavailable");
    expect(first.metadata.view.streamByName("/a")?.transfer).toBeNull();
  },
  TEST_MS,
);

test(
  "another transfer of a stream on its way is a conflict",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    await group.start(2);
    await group.start(3);
    await create(first, "/a");
    const orders = Promise.allSettled([2, 3].map((toNode) => orderTransfer(first, group.clock, { stream: "/a", toNode })));
    // The others serve, and the first has to hear it.
    await group.clock.advance(2000);
    const both = await settled(orders);
    expect(both.map(({ status }) => status)).toEqual(["fulfilled", "rejected"]);
    expect(both[1]).toMatchObject({ reason: { code: "conflict" } });
  },
  TEST_MS,
);

test(
  "slots are set, and a node is removed once it has ended, not before; started again it is a member again",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.start(2);
    await group.clock.advance(1000);
    expect(await settled(orderSlots(first.metadata, 2, 7, 1))).toMatchObject({ nodeId: 2, slots: 7, local: false, state: "live" });
    expect(await codeOf(() => settled(orderSlots(first.metadata, 9, 7, 1)))).toBe("not_found");
    expect(await codeOf(() => settled(orderRemoval(first, 9)))).toBe("not_found");
    expect(await codeOf(() => settled(orderRemoval(first, 2)))).toBe("conflict");
    await settled(second.stop());
    await group.until("the end is known", () => first.metadata.view.currentRegistration(2)?.state === "ended");
    expect(await settled(orderRemoval(first, 2))).toEqual({ nodeId: 2, removed: true });
    expect(describeNodes(first.metadata, 1).nodes.map(({ nodeId }) => nodeId)).toEqual([1]);
    expect(await codeOf(() => settled(orderRemoval(first, 2)))).toBe("not_found");
    expect(await codeOf(() => settled(orderSlots(first.metadata, 2, 1, 1)))).toBe("not_found");
    await group.start(2);
    await group.until("it is back", () => describeNodes(first.metadata, 1).nodes.length === 2);
  },
  TEST_MS,
);

test(
  "of a dead node whose log nobody else can read a removal says that it is silent, and not that it is to be stopped",
  async () => {
    using group = new NodeGroup();
    const first = await group.start(1);
    const second = await group.open(2, {}, Object.assign(new MemoryWal(), { kind: "local" as const }));
    await settled(second.start(NO_ADDRESSES));
    await group.clock.advance(2000);
    const refusal = () => settled(orderRemoval(first, 2).catch(messageOf));
    expect(await refusal()).toContain("is live; stop it first");
    second.abandon();
    await group.clock.advance(90_000);
    expect(await refusal()).toMatch(/is not heard of for (89|90) s.*--accept-missing/);
  },
  TEST_MS,
);

test(
  "an order that the database does not answer has an unknown outcome after a while",
  async () => {
    using group = new NodeGroup();
    const core = await group.start(1);
    await create(core, "/a");
    Object.assign(core.metadata, { propose: () => ({ outcome: new Promise(() => {}) }) });
    const parts: Partial<AdminSourceParts> = { clock: group.clock, core: () => core };
    const source = createAdminSource({ ...parts, settings: { nodeId: 1 } } as AdminSourceParts);
    const orders = [
      () => source.setSlots(1, 2),
      () => source.removeNode(1),
      () => source.transfer({ stream: "/a", toNode: 1 }),
      () => source.holdRemoval({ holdSeconds: 60 }),
    ];
    const codes: (string | null)[] = [];
    for (const order of orders) void codeOf(order).then((code) => codes.push(code));
    await group.clock.advance(PROPOSAL_WAIT_MS - 1000);
    expect(codes).toEqual([]);
    await group.clock.advance(2000);
    expect(codes).toEqual(orders.map(() => "unknown_outcome"));
  },
  TEST_MS,
);
