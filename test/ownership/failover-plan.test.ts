import { describe, expect, test } from "bun:test";
import { formatRegistration, type RegistrationName } from "../../src/lib/identity/registration.ts";
import { OWNER_SILENCE_MS, RECOVERY_RETRY_MS, RECOVERY_UNNAMED_MS } from "../../src/lib/limits.ts";
import type { WalLocation } from "../../src/metadata/commands/command.ts";
import type { Sighting } from "../../src/metadata/membership/failure-detector.ts";
import type { RegistrationEntry } from "../../src/metadata/state/entries.ts";
import { type FailoverPlan, planFailover, RECOVERIES_MAX, RECOVERY_LEAD_MS, RECOVERY_STUCK_MS } from "../../src/ownership/failover-plan.ts";
import { nodeName, registerCommand, StateFixture } from "../metadata/state-fixture.ts";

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
  /** Milliseconds of silence, by node; of the live ones that are looked at. @default 0 */
  readonly stillMs?: Readonly<Record<number, number>>;
  readonly neededMs?: number;
  /** Ages, by node. */
  readonly fencedAgo?: Readonly<Record<number, number>>;
  readonly namedAgo?: Readonly<Record<number, number>>;
  /** Whose heartbeat named them. @default 1 */
  readonly namedBy?: number;
  readonly failedAgo?: Readonly<Record<number, number>>;
  readonly runningFor?: Readonly<Record<number, number>>;
  readonly isReplacement?: boolean;
  /** Nodes with 0 slots. */
  readonly drained?: readonly number[];
}

function planOf(selfId: number, registrations: readonly RegistrationEntry[], situation: Situation): FailoverPlan {
  const {
    stillMs = {},
    neededMs = 5000,
    fencedAgo = {},
    namedAgo = {},
    namedBy = 1,
    failedAgo = {},
    runningFor = {},
    isReplacement = true,
    drained = [],
  } = situation;
  const self = registrations.find(({ name, state }) => name.nodeId === selfId && state === "live");
  if (self === undefined) throw new Error("this node lives");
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
      sighting: ({ nodeId }): Sighting => ({ counter: nodeId * 10, movedMs: 0, sinceMs: 0, stillMs: stillMs[nodeId] ?? 0, neededMs }),
      progressMs: (victim) => at(fencedAgo, victim) ?? NOW_MS,
      recovery: (victim) => {
        const seenMs = at(namedAgo, victim);
        return seenMs === null ? null : { seenMs, by: nodeName(namedBy) };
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

describe("whom to fence", () => {
  test("nobody who is not silent for all of the time that is needed, and never oneself", () => {
    const nodes = [entry(1), entry(2), entry(3)];
    expect(plan(1, nodes, { stillMs: { 1: 99_999, 2: 4999 } })).toEqual(NOTHING);
    expect(plan(1, nodes, { stillMs: { 2: 9000 }, neededMs: 9001 })).toEqual(NOTHING);
  });

  test("everybody who is, by each node that sees it, with the counter that stood still", () => {
    const nodes = [entry(3), entry(1), entry(2)];
    const situation = { stillMs: { 2: 5000, 3: 7000 } };
    expect(plan(1, nodes, situation)).toEqual({ ...NOTHING, fence: ["2@1 20", "3@1 30"] });
    expect(plan(3, [entry(1), entry(2), entry(3)], { stillMs: { 2: 5000 } })).toEqual({ ...NOTHING, fence: ["2@1 20"] });
  });

  test("nobody who is fenced or has ended already", () => {
    const nodes = [entry(1), entry(2, "ended")];
    expect(plan(1, nodes, { stillMs: { 2: 99_999 } })).toEqual(NOTHING);
    expect(plan(1, [entry(1), entry(2, "fenced")], { stillMs: { 2: 99_999 } }).fence).toEqual([]);
  });

  test("never the owner of a WAL on a local disk, nor of one that this node does not reach: its streams wait", () => {
    const locals: WalLocation = { kind: "local", description: "disk" };
    for (const [mine, theirs] of [
      [SHARED, locals],
      [locals, locals],
      [locals, SHARED],
      [SHARED, { kind: "object", description: "another bucket" }],
      [SHARED, { kind: "postgres", description: "bucket" }],
    ] as const) {
      const nodes = [entry(1, "live", mine), entry(2, "live", theirs)];
      expect(plan(1, nodes, { stillMs: { 2: 999_999 } })).toEqual({ ...NOTHING, stranded: [2] });
      expect(plan(1, nodes, { stillMs: { 2: 1 } })).toEqual(NOTHING);
      expect(plan(1, [entry(1, "live", mine), entry(2, "fenced", theirs)], { fencedAgo: { 2: 999_999 } })).toEqual(NOTHING);
    }
  });
});

describe("whom to recover", () => {
  const nodes = [entry(1), entry(2), entry(3), entry(4, "fenced")];
  const turns = (situation: Situation, registrations: readonly RegistrationEntry[] = nodes) =>
    [1, 2, 3].filter((nodeId) => plan(nodeId, registrations, situation).recover.includes(4));

  test("the live node with the lowest id at once, each next one when nobody was at it for two seconds more", () => {
    expect(turns({ fencedAgo: { 4: 0 } })).toEqual([1]);
    expect(turns({ fencedAgo: { 4: RECOVERY_UNNAMED_MS - 1 } })).toEqual([1]);
    expect(turns({ fencedAgo: { 4: RECOVERY_UNNAMED_MS } })).toEqual([1, 2]);
    expect(turns({ fencedAgo: { 4: 2 * RECOVERY_UNNAMED_MS } })).toEqual([1, 2, 3]);
  });

  test("those that are to have no streams, or lack a listener that its clients use, behind the others", () => {
    const withoutPico = { ...entry(1), addresses: { pico: null, durableStreams: "http://127.0.0.1:2", admin: null } };
    for (const [situation, registrations] of [
      [{ drained: [1] }, nodes],
      [{}, [withoutPico, entry(2), entry(3), entry(4, "fenced")]],
    ] as const) {
      expect(turns({ ...situation, fencedAgo: { 4: 0 } }, registrations)).toEqual([2]);
      expect(turns({ ...situation, fencedAgo: { 4: RECOVERY_UNNAMED_MS } }, registrations)).toEqual([2, 3]);
      expect(turns({ ...situation, fencedAgo: { 4: 2 * RECOVERY_UNNAMED_MS } }, registrations)).toEqual([1, 2, 3]);
    }
  });

  test("who is silent, fenced or over is nobody's predecessor in the row", () => {
    const without = [entry(1, "fenced"), entry(2, "ended"), entry(3), entry(4, "fenced")];
    expect(plan(3, without, { fencedAgo: { 4: 0, 1: 0 } }).recover).toEqual([1, 4]);
    expect(plan(2, nodes, { fencedAgo: { 4: 0 }, stillMs: { 1: OWNER_SILENCE_MS - 1 } }).recover).toEqual([]);
    expect(plan(2, nodes, { fencedAgo: { 4: 0 }, stillMs: { 1: OWNER_SILENCE_MS } }).recover).toEqual([4]);
  });

  test("nobody while another node's heartbeat names it, and for two seconds behind the last one", () => {
    for (const ago of [0, RECOVERY_UNNAMED_MS - 1]) expect(turns({ fencedAgo: { 4: 10_000 }, namedAgo: { 4: ago } })).toEqual([]);
    expect(turns({ fencedAgo: { 4: 10_000 }, namedAgo: { 4: RECOVERY_UNNAMED_MS } })).toEqual([1, 2]);
    expect(turns({ fencedAgo: { 4: 10_000 }, namedAgo: { 4: 2 * RECOVERY_UNNAMED_MS } })).toEqual([1, 2, 3]);
  });

  test("what was named before this node knew of the fence counts from the fence on", () => {
    expect(turns({ fencedAgo: { 4: 0 }, namedAgo: { 4: 9000 } })).toEqual([]);
  });

  test("one that is said to be under way for a minute is recovered by whoever comes", () => {
    expect(turns({ fencedAgo: { 4: RECOVERY_STUCK_MS - 1 }, namedAgo: { 4: 100 } })).toEqual([]);
    expect(turns({ fencedAgo: { 4: RECOVERY_STUCK_MS }, namedAgo: { 4: 100 } })).toEqual([1, 2, 3]);
  });

  test("a later life of the same node comes first, for it is at it by itself", () => {
    const back = [entry(1), entry(2), entry(4, "fenced"), entry(4, "live", SHARED, 2)];
    const due = (nodeId: number, situation: Situation) => plan(nodeId, back, situation).recover.includes(4);
    expect([1, 2].map((nodeId) => due(nodeId, { fencedAgo: { 4: 0 } }))).toEqual([false, false]);
    expect([1, 2].map((nodeId) => due(nodeId, { fencedAgo: { 4: RECOVERY_UNNAMED_MS } }))).toEqual([true, false]);
  });

  test("one that failed here is left to others for a while", () => {
    const fencedAgo = { 4: 10_000 };
    expect(plan(1, nodes, { fencedAgo, failedAgo: { 4: RECOVERY_RETRY_MS - 1 } }).recover).toEqual([]);
    expect(plan(1, nodes, { fencedAgo, failedAgo: { 4: RECOVERY_RETRY_MS } }).recover).toEqual([4]);
    expect(plan(2, nodes, { fencedAgo }).recover).toEqual([4]);
  });

  test("several victims at once, as many as one node may recover, and none twice", () => {
    const many = [entry(9), ...[1, 2, 3, 4].map((nodeId) => entry(nodeId, "fenced"))];
    expect(plan(9, many).recover).toEqual([1, 2].slice(0, RECOVERIES_MAX));
    expect(plan(9, many, { runningFor: { 1: 0 } }).recover).toEqual([2]);
    expect(plan(9, many, { runningFor: { 1: 0, 2: 0 } }).recover).toEqual([]);
  });

  test("one that was begun in place of another node's is left to that one when it is heard of again", () => {
    const situation: Situation = { fencedAgo: { 4: 9000 }, runningFor: { 4: 3000 }, namedAgo: { 4: 100 } };
    const leaving = (changes: Situation) =>
      [1, 2, 3].filter((nodeId) => plan(nodeId, nodes, { ...situation, ...changes }).leave.includes(4));
    expect(leaving({ namedBy: 1 })).toEqual([2, 3]);
    expect(leaving({ namedBy: 2 })).toEqual([3]);
    // Whoever was first and is not in doubt goes on, beside a later life of the victim.
    expect(leaving({ isReplacement: false })).toEqual([]);
    // That is from before this node began.
    expect(leaving({ namedAgo: { 4: 3000 } })).toEqual([]);
    // Nothing came of it for a minute.
    expect(leaving({ fencedAgo: { 4: RECOVERY_STUCK_MS } })).toEqual([]);
  });

  test("of those who reach its WAL only", () => {
    const apart: WalLocation = { kind: "object", description: "another bucket" };
    const mixed = [entry(1, "live", apart), entry(2), entry(4, "fenced")];
    expect(plan(1, mixed, { fencedAgo: { 4: 999_999 } }).recover).toEqual([]);
    expect(plan(2, mixed, { fencedAgo: { 4: 0 } }).recover).toEqual([4]);
  });
});

describe("whose WAL to read ahead", () => {
  const SOON_MS = 5000 - RECOVERY_LEAD_MS;
  const suspectOf = (...given: Parameters<typeof planOf>) => planOf(...given).suspect?.name.nodeId ?? null;

  test("that of a node which is fenced soon, by its heir alone", () => {
    const nodes = [entry(1), entry(2), entry(3)];
    expect(suspectOf(1, nodes, { stillMs: { 3: SOON_MS - 1 } })).toBeNull();
    expect(suspectOf(1, nodes, { stillMs: { 3: SOON_MS } })).toBe(3);
    expect(suspectOf(2, nodes, { stillMs: { 3: SOON_MS } })).toBeNull();
  });

  test("a node that is as silent is nobody's heir", () => {
    expect(suspectOf(3, [entry(1), entry(2), entry(3)], { stillMs: { 1: SOON_MS, 2: SOON_MS } })).toBe(1);
  });

  test("nobody's while no further recovery could begin", () => {
    const fenced = Array.from({ length: RECOVERIES_MAX }, (_, at) => entry(10 + at, "fenced"));
    const runningFor = Object.fromEntries(fenced.map(({ name }) => [name.nodeId, 100]));
    expect(suspectOf(1, [entry(1), entry(2), ...fenced], { stillMs: { 2: SOON_MS }, runningFor })).toBeNull();
  });
});
