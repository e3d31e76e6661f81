import { describe, expect, test } from "bun:test";
import { formatRegistration, type RegistrationName } from "../../../src/domain/identity/registration.ts";
import { OWNER_SILENCE_MS, RECOVERY_RETRY_MS, RECOVERY_UNCLAIMED_MS } from "../../../src/domain/limits.ts";
import type { WalLocation } from "../../../src/metadata/commands/command.ts";
import type { HeartbeatObservation } from "../../../src/metadata/membership/failure-detector.ts";
import type { RegistrationEntry } from "../../../src/metadata/state/entries.ts";
import {
  type FailoverPlan,
  planFailover,
  RECOVERIES_MAX,
  RECOVERY_LEAD_MS,
  RECOVERY_STUCK_MS,
} from "../../../src/services/ownership/failover-plan.ts";
import { nodeName, registerCommand, StateFixture } from "../../metadata/state-fixture.ts";

const NOW_MS = 1_000_000;
const SHARED: WalLocation = { kind: "object", description: "bucket" };

type State = RegistrationEntry["state"];

function entry(nodeId: number, state: State = "live", wal: WalLocation = SHARED, nodeEpoch = 1): RegistrationEntry {
  const fixture = new StateFixture();
  const name = nodeName(nodeId, nodeEpoch);
  fixture.batch(name, [registerCommand(name)]);
  const registered = fixture.state.registration(name);
  if (registered === null) throw new Error("it is registered");
  return { ...registered, state, wal };
}

interface Situation {
  /** Milliseconds of silence of each live node, by node id. @default 0 */
  readonly stalledMs?: Readonly<Record<number, number>>;
  readonly thresholdMs?: number;
  /** This and the other `Ago` fields are ages in milliseconds, by node id. */
  readonly fencedAgo?: Readonly<Record<number, number>>;
  readonly reportedAgo?: Readonly<Record<number, number>>;
  /** The node whose heartbeat reported the recoveries. @default 1 */
  readonly reportedBy?: number;
  readonly failedAgo?: Readonly<Record<number, number>>;
  readonly runningFor?: Readonly<Record<number, number>>;
  readonly isReplacement?: boolean;
  /** Nodes with 0 slots. */
  readonly drained?: readonly number[];
  /** Nodes that cannot write to the store. */
  readonly failing?: readonly number[];
}

function planOf(selfId: number, registrations: readonly RegistrationEntry[], situation: Situation): FailoverPlan {
  const {
    stalledMs = {},
    thresholdMs = 5000,
    fencedAgo = {},
    reportedAgo = {},
    reportedBy = 1,
    failedAgo = {},
    runningFor = {},
    isReplacement = true,
    drained = [],
    failing = [],
  } = situation;
  const self = registrations.find(({ name, state }) => name.nodeId === selfId && state === "live");
  if (self === undefined) throw new Error("the planning node must be live");
  const at = (ages: Readonly<Record<number, number>>, { nodeId }: RegistrationName) => {
    const age = ages[nodeId];
    return age === undefined ? null : NOW_MS - age;
  };
  return planFailover({
    nowMs: NOW_MS,
    self,
    registrations,
    slotsOf: (nodeId) => (drained.includes(nodeId) ? 0 : 1),
    knowledge: {
      observation: ({ nodeId }): HeartbeatObservation => ({
        counter: nodeId * 10,
        changedMs: 0,
        sinceMs: 0,
        stalledMs: stalledMs[nodeId] ?? 0,
        thresholdMs,
      }),
      hasExited: () => false,
      zone: () => null,
      isUnreachable: () => false,
      memoryShortage: () => 0,
      isStoreFailing: ({ nodeId }) => failing.includes(nodeId),
      progressMs: (victim) => at(fencedAgo, victim) ?? NOW_MS,
      recovery: (victim) => {
        const seenMs = at(reportedAgo, victim);
        return seenMs === null ? null : { seenMs, by: nodeName(reportedBy) };
      },
      failedMs: (victim) => at(failedAgo, victim),
      running: (victim) => {
        const startedMs = at(runningFor, victim);
        return startedMs === null ? null : { startedMs, isReplacement };
      },
    },
  });
}

/** What node `selfId` plans to do. */
function plan(selfId: number, registrations: readonly RegistrationEntry[], situation: Situation = {}) {
  const made = planOf(selfId, registrations, situation);
  return {
    fence: made.fence.map(({ victim, counter }) => `${formatRegistration(victim)} ${counter}`),
    recover: made.recover.map(({ victim }) => victim.nodeId),
    leave: made.leave.map((name) => name.nodeId),
    stranded: made.stranded.map(({ name }) => name.nodeId),
  };
}

const NOTHING = { fence: [], recover: [], leave: [], stranded: [] };

describe("fencing", () => {
  test("skips this node and nodes that have not been silent for the required time", () => {
    const nodes = [entry(1), entry(2), entry(3)];
    expect(plan(1, nodes, { stalledMs: { 1: 99_999, 2: 4999 } })).toEqual(NOTHING);
    expect(plan(1, nodes, { stalledMs: { 2: 9000 }, thresholdMs: 9001 })).toEqual(NOTHING);
  });

  test("any node fences every silent peer, using its stalled counter", () => {
    const nodes = [entry(3), entry(1), entry(2)];
    const situation = { stalledMs: { 2: 5000, 3: 7000 } };
    expect(plan(1, nodes, situation)).toEqual({ ...NOTHING, fence: ["2@1 20", "3@1 30"] });
    expect(plan(3, [entry(1), entry(2), entry(3)], { stalledMs: { 2: 5000 } })).toEqual({ ...NOTHING, fence: ["2@1 20"] });
  });

  test("skips nodes that are already fenced or ended", () => {
    const nodes = [entry(1), entry(2, "ended")];
    expect(plan(1, nodes, { stalledMs: { 2: 99_999 } })).toEqual(NOTHING);
    expect(plan(1, [entry(1), entry(2, "fenced")], { stalledMs: { 2: 99_999 } }).fence).toEqual([]);
  });

  test("skips a node whose WAL is local or unreachable, and reports it as stranded", () => {
    const locals: WalLocation = { kind: "local", description: "disk" };
    for (const [mine, theirs] of [
      [SHARED, locals],
      [locals, locals],
      [locals, SHARED],
      [SHARED, { kind: "object", description: "another bucket" }],
      [SHARED, { kind: "postgres", description: "bucket" }],
    ] as const) {
      const nodes = [entry(1, "live", mine), entry(2, "live", theirs)];
      expect(plan(1, nodes, { stalledMs: { 2: 999_999 } })).toEqual({ ...NOTHING, stranded: [2] });
      expect(plan(1, nodes, { stalledMs: { 2: 1 } })).toEqual(NOTHING);
      const withFenced = [entry(1, "live", mine), entry(2, "fenced", theirs)];
      expect(plan(1, withFenced, { fencedAgo: { 2: 999_999 } })).toEqual({ ...NOTHING, stranded: [2] });
    }
  });

  test("does not report a fenced node as stranded if its next run or a third node can recover it", () => {
    const local: WalLocation = { kind: "local", description: "disk" };
    const fenced = entry(2, "fenced", local);
    const nextRun = { ...entry(2, "live", local), name: { nodeId: 2, nodeEpoch: fenced.name.nodeEpoch + 1 } };
    expect(plan(1, [entry(1, "live", local), fenced, nextRun], {})).toEqual(NOTHING);
    expect(plan(1, [entry(1, "live", local), entry(2, "fenced", SHARED), entry(3, "live", SHARED)], {})).toEqual(NOTHING);
  });
});

describe("recovery", () => {
  const nodes = [entry(1), entry(2), entry(3), entry(4, "fenced")];
  const turns = (situation: Situation, registrations: readonly RegistrationEntry[] = nodes) =>
    [1, 2, 3].filter((nodeId) => plan(nodeId, registrations, situation).recover.includes(4));

  test("starts immediately on the lowest node id, and two seconds later on each next node", () => {
    expect(turns({ fencedAgo: { 4: 0 } })).toEqual([1]);
    expect(turns({ fencedAgo: { 4: RECOVERY_UNCLAIMED_MS - 1 } })).toEqual([1]);
    expect(turns({ fencedAgo: { 4: RECOVERY_UNCLAIMED_MS } })).toEqual([1, 2]);
    expect(turns({ fencedAgo: { 4: 2 * RECOVERY_UNCLAIMED_MS } })).toEqual([1, 2, 3]);
  });

  test("ranks last the nodes that have 0 slots, lack one of the victim's listeners or cannot write to the store", () => {
    const withoutPico = { ...entry(1), addresses: { pico: null, durableStreams: "http://127.0.0.1:2", admin: null } };
    for (const [situation, registrations] of [
      [{ drained: [1] }, nodes],
      [{ failing: [1], drained: [2, 3] }, nodes],
      [{}, [withoutPico, entry(2), entry(3), entry(4, "fenced")]],
    ] as const) {
      expect(turns({ ...situation, fencedAgo: { 4: 0 } }, registrations)).toEqual([2]);
      expect(turns({ ...situation, fencedAgo: { 4: RECOVERY_UNCLAIMED_MS } }, registrations)).toEqual([2, 3]);
      expect(turns({ ...situation, fencedAgo: { 4: 2 * RECOVERY_UNCLAIMED_MS } }, registrations)).toEqual([1, 2, 3]);
    }
  });

  test("does not wait for silent, fenced or ended candidates", () => {
    const without = [entry(1, "fenced"), entry(2, "ended"), entry(3), entry(4, "fenced")];
    expect(plan(3, without, { fencedAgo: { 4: 0, 1: 0 } }).recover).toEqual([1, 4]);
    expect(plan(2, nodes, { fencedAgo: { 4: 0 }, stalledMs: { 1: OWNER_SILENCE_MS - 1 } }).recover).toEqual([]);
    expect(plan(2, nodes, { fencedAgo: { 4: 0 }, stalledMs: { 1: OWNER_SILENCE_MS } }).recover).toEqual([4]);
  });

  test("does not start until two seconds after a peer last reported the recovery", () => {
    for (const ago of [0, RECOVERY_UNCLAIMED_MS - 1]) expect(turns({ fencedAgo: { 4: 10_000 }, reportedAgo: { 4: ago } })).toEqual([]);
    expect(turns({ fencedAgo: { 4: 10_000 }, reportedAgo: { 4: RECOVERY_UNCLAIMED_MS } })).toEqual([1, 2]);
    expect(turns({ fencedAgo: { 4: 10_000 }, reportedAgo: { 4: 2 * RECOVERY_UNCLAIMED_MS } })).toEqual([1, 2, 3]);
  });

  test("measures the wait from the fence if a peer's report came before it", () => {
    expect(turns({ fencedAgo: { 4: 0 }, reportedAgo: { 4: 9000 } })).toEqual([]);
  });

  test("starts on every node if a reported recovery makes no progress for a minute", () => {
    expect(turns({ fencedAgo: { 4: RECOVERY_STUCK_MS - 1 }, reportedAgo: { 4: 100 } })).toEqual([]);
    expect(turns({ fencedAgo: { 4: RECOVERY_STUCK_MS }, reportedAgo: { 4: 100 } })).toEqual([1, 2, 3]);
  });

  test("ranks a later incarnation of the victim's node first", () => {
    const back = [entry(1), entry(2), entry(4, "fenced"), entry(4, "live", SHARED, 2)];
    const due = (nodeId: number, situation: Situation) => plan(nodeId, back, situation).recover.includes(4);
    expect([1, 2].map((nodeId) => due(nodeId, { fencedAgo: { 4: 0 } }))).toEqual([false, false]);
    expect([1, 2].map((nodeId) => due(nodeId, { fencedAgo: { 4: RECOVERY_UNCLAIMED_MS } }))).toEqual([true, false]);
  });

  test("is left to other nodes for a while after it fails on this one", () => {
    const fencedAgo = { 4: 10_000 };
    expect(plan(1, nodes, { fencedAgo, failedAgo: { 4: RECOVERY_RETRY_MS - 1 } }).recover).toEqual([]);
    expect(plan(1, nodes, { fencedAgo, failedAgo: { 4: RECOVERY_RETRY_MS } }).recover).toEqual([4]);
    expect(plan(2, nodes, { fencedAgo }).recover).toEqual([4]);
  });

  test("runs for several victims concurrently, up to the limit, and once per victim", () => {
    const many = [entry(9), ...[1, 2, 3, 4].map((nodeId) => entry(nodeId, "fenced"))];
    expect(plan(9, many).recover).toEqual([1, 2].slice(0, RECOVERIES_MAX));
    expect(plan(9, many, { runningFor: { 1: 0 } }).recover).toEqual([2]);
    expect(plan(9, many, { runningFor: { 1: 0, 2: 0 } }).recover).toEqual([]);
  });

  test("is abandoned if the node that this one replaced reports it again", () => {
    const situation: Situation = { fencedAgo: { 4: 9000 }, runningFor: { 4: 3000 }, reportedAgo: { 4: 100 } };
    const leaving = (changes: Situation) =>
      [1, 2, 3].filter((nodeId) => plan(nodeId, nodes, { ...situation, ...changes }).leave.includes(4));
    expect(leaving({ reportedBy: 1 })).toEqual([2, 3]);
    expect(leaving({ reportedBy: 2 })).toEqual([3]);
    // A recovery that is not a replacement continues, even alongside a later incarnation of the victim.
    expect(leaving({ isReplacement: false })).toEqual([]);
    // The report predates this node's attempt.
    expect(leaving({ reportedAgo: { 4: 3000 } })).toEqual([]);
    // The other recovery has made no progress for a minute.
    expect(leaving({ fencedAgo: { 4: RECOVERY_STUCK_MS } })).toEqual([]);
  });

  test("considers only nodes that can reach the victim's WAL", () => {
    const apart: WalLocation = { kind: "object", description: "another bucket" };
    const mixed = [entry(1, "live", apart), entry(2), entry(4, "fenced")];
    expect(plan(1, mixed, { fencedAgo: { 4: 999_999 } }).recover).toEqual([]);
    expect(plan(2, mixed, { fencedAgo: { 4: 0 } }).recover).toEqual([4]);
  });
});

describe("WAL prefetch", () => {
  const SOON_MS = 5000 - RECOVERY_LEAD_MS;
  const suspectOf = (...given: Parameters<typeof planOf>) => planOf(...given).suspect?.name.nodeId ?? null;

  test("starts shortly before a node is fenced, and only on its likely successor", () => {
    const nodes = [entry(1), entry(2), entry(3)];
    expect(suspectOf(1, nodes, { stalledMs: { 3: SOON_MS - 1 } })).toBeNull();
    expect(suspectOf(1, nodes, { stalledMs: { 3: SOON_MS } })).toBe(3);
    expect(suspectOf(2, nodes, { stalledMs: { 3: SOON_MS } })).toBeNull();
  });

  test("starts as soon as a node cannot write to the store, unless its successor cannot either", () => {
    const nodes = [entry(1), entry(2), entry(3)];
    expect([2, 3].map((selfId) => suspectOf(selfId, nodes, { failing: [1] }))).toEqual([1, null]);
    expect(suspectOf(1, nodes, { failing: [1, 2, 3] })).toBeNull();
  });

  test("does not count an equally silent node as a successor", () => {
    expect(suspectOf(3, [entry(1), entry(2), entry(3)], { stalledMs: { 1: SOON_MS, 2: SOON_MS } })).toBe(1);
  });

  test("does not start while the recovery limit is reached", () => {
    const fenced = Array.from({ length: RECOVERIES_MAX }, (_, at) => entry(10 + at, "fenced"));
    const runningFor = Object.fromEntries(fenced.map(({ name }) => [name.nodeId, 100]));
    expect(suspectOf(1, [entry(1), entry(2), ...fenced], { stalledMs: { 2: SOON_MS }, runningFor })).toBeNull();
  });
});
