import { expect, test } from "bun:test";
import { OWNER_SILENCE_MS } from "../../../src/domain/limits.ts";
import { coordinatorStreamOf } from "../../../src/services/transactions/coordinator-table.ts";
import { settled } from "../../support/manual-clock.ts";
import { NodeGroup } from "../ownership/node-group.ts";

test("an enlistment that waits for a failover begins no transaction once its client has gone", async () => {
  using nodes = new NodeGroup();
  const survivor = await nodes.startReachable(1);
  const victim = await nodes.startReachable(2);
  const coordinator = await settled(victim.transactions.create(coordinatorStreamOf("t")));
  const producer = await settled(coordinator.init({ id: "t", timeoutMs: 600_000, producer: null }, {}));
  await nodes.clock.advance(2000);
  victim.abandon();
  await nodes.clock.advance(OWNER_SILENCE_MS + 1500);

  const leaving = new AbortController();
  const enlistment = { id: "t", ...producer, streamIds: [], groups: ["g"], adds: true };
  const outcome = survivor.transactions.enlist(enlistment, leaving.signal).catch((error: unknown) => error);
  await nodes.until("the request is held", () => survivor.holds.count === 1);
  leaving.abort();
  await nodes.clock.advance(10_000);
  expect(await outcome).toMatchObject({ code: "unavailable" });
  expect(await settled(survivor.transactions.listUnfinished())).toEqual({ transactions: [], isComplete: true });
});
