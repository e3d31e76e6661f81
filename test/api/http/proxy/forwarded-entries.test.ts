import { expect, test } from "bun:test";
import { ForwardedEntries, type SendPart } from "../../../../src/api/http/proxy/forwarded-entries.ts";
import { PicoError, unavailable } from "../../../../src/lib/errors.ts";
import { OwnerDownError } from "../../../../src/services/ownership/owner-down.ts";
import { HOLD_MS_MAX } from "../../../../src/services/ownership/request-holds.ts";
import { DECLINED, LASTING, readAppendEntries, type Stored } from "../../../../src/wire/many-streams.ts";
import { encodeAppendEntries } from "../../../support/append-entries.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { record } from "../../../support/test-node.ts";

const UNKNOWN = expect.objectContaining({ status: 500, error: "unknown_outcome" });
const ownerOf = (nodeId: number) => ({ kind: "elsewhere", address: `node-${nodeId}`, node: { nodeId, nodeEpoch: 1 } }) as const;
const storedAt = (start: number): Stored => [start, start + 1, 0, false, null];

test.each<[string, SendPart, unknown]>([
  ["rejects its part", () => Promise.reject(unavailable("the node is stopping")), DECLINED],
  ["cannot be reached", ({ node }) => Promise.reject(new OwnerDownError("refused", node, "unreachable")), LASTING],
  ["names another owner", async () => [{ declined: true, owner: "http://internal" }], DECLINED],
  ["is lost", () => Promise.reject(new PicoError("unknown_outcome", "lost")), UNKNOWN],
  ["returns the wrong number of outcomes", async () => [DECLINED, DECLINED], UNKNOWN],
  ["never responds", () => new Promise(() => {}), UNKNOWN],
])("an owner that %s affects only its own entries", async (_, faulty, expected) => {
  const clock = new ManualClock();
  const parts: string[][] = [];
  const forwarded = new ForwardedEntries(clock, async (owner, body) => {
    parts.push(readAppendEntries(body).map(({ path }) => path));
    return owner.node.nodeId === 1 ? faulty(owner, body) : [storedAt(5), storedAt(7)];
  });
  const entries = readAppendEntries(encodeAppendEntries(["/a", "/b", "/c"].map((path) => ({ path, records: [record("x")] }))));
  const outcomes = entries.map((entry, index) => forwarded.add(entry, ownerOf(index % 2)));
  await outcomes[0];
  await clock.advance(HOLD_MS_MAX);
  expect(await Promise.all(outcomes)).toEqual([storedAt(5), expected, storedAt(7)]);
  expect(parts).toEqual([["/a", "/c"], ["/b"]]);
});
