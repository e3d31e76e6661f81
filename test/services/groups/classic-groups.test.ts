/** Kafka groups on a node's core, on the manual clock. */
import { expect, test } from "bun:test";
import type { PicoError } from "../../../src/lib/errors.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import type { ClassicClaim } from "../../../src/services/groups/classic/protocol.ts";
import { STATE_STREAM } from "../../../src/services/streams/stream-service.ts";
import { settled } from "../../support/manual-clock.ts";
import { NodeGroup, ownerOf, startTransfer } from "../ownership/node-group.ts";
import { joinRequest } from "./classic/requests.ts";

const NEVER = new AbortController().signal;

async function startMember({ groups }: NodeCore, sessionTimeoutMs: number): Promise<ClassicClaim> {
  const { memberId } = await settled(groups.classic.join("g", joinRequest(null, { sessionTimeoutMs }), NEVER));
  const claim = { memberId, instanceId: null, generation: 1 };
  const shares = new Map([[memberId, { assignment: "AQ==", assigned: [] }]]);
  await settled(groups.classic.sync("g", { ...claim, protocolType: null, protocolName: null, shares }, NEVER));
  return claim;
}

test("a waiting join completes when the silent member's session ends", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await startMember(node, 2000);
  const joining = node.groups.classic.join("g", joinRequest(null), NEVER);
  await nodes.clock.advance(1999);
  expect(Bun.peek.status(joining)).toBe("pending");
  await nodes.clock.advance(1);
  expect(await settled(joining)).toMatchObject({ generation: 2, members: [{}] });
});

test("a group that was empty waits for its initial delay after each new member, up to the rebalance timeout", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const join = (group: string, rebalanceTimeoutMs: number) =>
    node.groups.classic.join(group, { ...joinRequest(null, { rebalanceTimeoutMs }), initialDelayMs: 3000 }, NEVER);
  const [first, hurried] = [join("g", 60_000), join("hurried", 1000)];
  await nodes.clock.advance(2000);
  expect(await settled(hurried)).toMatchObject({ generation: 1 });
  const second = join("g", 60_000);
  await nodes.clock.advance(2500);
  expect(Bun.peek.status(first)).toBe("pending");
  await nodes.clock.advance(1000);
  expect(await settled(Promise.all([first, second]))).toMatchObject([{ generation: 1, members: [{}, {}] }, { generation: 1 }]);
});

test("members and offsets survive snapshots and a crash", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await settled(node.streams.create({ ...STATE_STREAM, name: "/t", records: [] }));
  const streamId = node.metadata.view.streamByName("/t")?.streamId ?? 0;
  const claim = await startMember(node, 60_000);
  const { info: reset } = await settled(node.streams.create({ ...STATE_STREAM, name: "/reset", records: [] }));
  await settled(node.groups.classic.commit("g", { offsets: [[reset.streamId, -1, "reset"]], deletedOffsets: [] }, claim));
  const metadata = "m".repeat(4096);
  for (let position = 1; position <= 70; position++) {
    await settled(node.groups.classic.commit("g", { offsets: [[streamId, position, metadata]], deletedOffsets: [] }, claim));
  }
  await nodes.until("the snapshot has trimmed the stream", () => (node.metadata.view.streamByName("group g")?.startOffset ?? 0) > 0);
  const survivor = await nodes.start(2);
  node.abandon();
  await nodes.until("node 1 has ended", () => [...survivor.metadata.view.unendedRegistrations()].length === 1);
  await settled(survivor.groups.classic.heartbeat("g", claim));
  expect(await settled(survivor.groups.classic.summary("g"))).toMatchObject({ state: "Stable", members: [{ assignment: "AQ==" }] });
  expect(await settled(survivor.groups.classic.offsets("g", null))).toEqual(
    new Map([
      [reset.streamId, { position: -1, metadata: "reset" }],
      [streamId, { position: 70, metadata }],
    ]),
  );
});

test("a transfer ends the waiting joins, and the new coordinator goes on with the rebalance", async () => {
  using nodes = new NodeGroup();
  const [source, target] = [await nodes.start(1), await nodes.start(2)];
  const claim = await startMember(source, 60_000);
  const codeOf = (request: Promise<unknown>) =>
    settled(request).then(
      () => "ok",
      (error: PicoError) => error.code,
    );
  const waiting = source.groups.classic.join("g", joinRequest(null), NEVER).catch((error: unknown) => error);
  await nodes.clock.advance(10);
  expect(await codeOf(source.groups.classic.heartbeat("g", claim))).toBe("rebalance_in_progress");
  await startTransfer(source, "group g", 2);
  await nodes.until("node 2 owns the group", () => [source, target].every((node) => ownerOf(node, "group g") === 2));
  expect(await settled(waiting)).toMatchObject({ code: "unavailable" });
  expect(await codeOf(source.groups.classic.heartbeat("g", claim))).toBe("unavailable");
  expect(await codeOf(target.groups.classic.heartbeat("g", claim))).toBe("rebalance_in_progress");
  expect(await settled(target.groups.classic.join("g", joinRequest(claim.memberId), NEVER))).toMatchObject({ generation: 2 });
});
