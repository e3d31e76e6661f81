import { describe, expect, test } from "bun:test";
import { MIB } from "../../../src/lib/units.ts";
import { isTooLargeToLoad, LoadTurns } from "../../../src/services/coordination/load-turns.ts";
import { LoadedCoordinators } from "../../../src/services/coordination/loaded-coordinators.ts";
import { ManualClock, quiet } from "../../support/manual-clock.ts";
import { ManualMemory } from "../../support/manual-memory.ts";

/** A node of 256 MiB aims at this much. */
const TARGET_MIB = 154;

/** A growing load first waits for its permit, and then yields. */
const nextTurn = () => quiet().then(quiet);

function smallNode() {
  const clock = new ManualClock();
  const memory = new ManualMemory(256 * MIB);
  const deps = { clock, memoryPressure: memory, stopping: new AbortController().signal };
  const coordinators = new LoadedCoordinators(deps);
  const turns = new LoadTurns({ ...deps, coordinators }, 2);
  const add = (name, mib, { loadMs = 0, ...others } = {}) => {
    const ending = new AbortController();
    const tryUnload = () => coordinator.isBusy || ending.abort();
    const usual = { sizeBytes: mib * MIB, lastUsedMs: clock.monotonicMs(), unloadOrder: "first" };
    const coordinator = { name, ended: ending.signal, tryUnload, ...usual, ...others };
    coordinators.add(name, coordinator, loadMs);
    return coordinator;
  };
  const begun = new Map();
  const begin = (name) => turns.begin(name).then((turn) => begun.set(name, turn));
  return { clock, memory, turns, add, begin, begun, loaded: () => coordinators.all().map(({ name }) => name) };
}

describe("unloading", () => {
  test("it frees what is above the target, least recently used first, and those with work to do last", async () => {
    const { clock, memory, add, loaded } = smallNode();
    add("leases", 10, { unloadOrder: "last" });
    add("members", 10, { unloadOrder: "never" });
    const used = add("used", 10);
    for (const name of ["a", "b", "c"]) add(name, 10);
    await clock.advance(1000);
    used.lastUsedMs = clock.monotonicMs();
    memory.measure("short", (TARGET_MIB - 1) * MIB);
    await clock.advance(1000);
    expect(loaded()).toHaveLength(6);
    memory.measure("short", (TARGET_MIB + 15) * MIB);
    await clock.advance(1000);
    expect(loaded()).toEqual(["leases", "members", "used", "c"]);
  });

  test("a coordinator stays for ten times as long as its load took", async () => {
    const { clock, memory, add, loaded } = smallNode();
    for (const name of ["a", "b"]) add(name, 30, { loadMs: 300 });
    memory.measure("full");
    await clock.advance(2900);
    expect(loaded()).toEqual(["a", "b"]);
    await clock.advance(200);
    expect(loaded()).toEqual(["b"]);
  });

  test("if something else fills the memory, the largest coordinator stays only while it is in use", async () => {
    const { clock, memory, add, loaded } = smallNode();
    add("large", 40);
    add("small", 1);
    memory.measure("full", 200 * MIB);
    await clock.advance(6000);
    expect(loaded()).toEqual(["large", "small"]);
    memory.measure("full", 200 * MIB);
    await clock.advance(100);
    expect(loaded()).toEqual(["small"]);
  });

  test("another coordinator goes in place of one that stays busy", async () => {
    const { clock, memory, add, loaded } = smallNode();
    add("busy", 30, { isBusy: true });
    add("quiet", 30);
    memory.measure("full");
    await clock.advance(2000);
    expect(loaded()).toEqual(["busy"]);
  });
});

describe("loads", () => {
  test("a few run together, and one for which a coordinator waits goes first", async () => {
    const { clock, turns, begin, begun } = smallNode();
    for (const name of ["a", "b", "c"]) void begin(name);
    void turns.hurry("urgent", begin("urgent"));
    await clock.advance(100);
    expect([...begun.keys()]).toEqual(["a", "b"]);
    begun.get("a")[Symbol.dispose]();
    await clock.advance(100);
    expect([...begun.keys()]).toEqual(["a", "b", "urgent"]);
  });

  test("they wait for room, and go ahead one by one if none can be made", async () => {
    const { clock, memory, add, begin, begun } = smallNode();
    for (const name of ["x", "y"]) add(name, 30, { isBusy: true });
    memory.measure("short", 175 * MIB);
    for (const name of ["a", "b"]) void begin(name);
    await clock.advance(900);
    expect(begun.size).toBe(0);
    await clock.advance(200);
    expect([...begun.keys()]).toEqual(["a"]);
  });

  test("an urgent one cuts the stays of others short", async () => {
    const { clock, memory, turns, add, begin, begun, loaded } = smallNode();
    for (const name of ["x", "y"]) add(name, 30, { loadMs: 1000 });
    memory.measure("full");
    await clock.advance(500);
    void turns.hurry("urgent", begin("urgent"));
    await clock.advance(50);
    expect([loaded(), [...begun.keys()]]).toEqual([["y"], ["urgent"]]);
  });

  test("those that hang let a limited number of others begin", async () => {
    const { clock, begin, begun } = smallNode();
    for (let name = 0; name < 20; name++) void begin(String(name));
    await clock.advance(10_000);
    expect(begun.size).toBe(8);
  });

  test("large ones run together while memory is ample", async () => {
    const { begin, begun } = smallNode();
    await Promise.all([begin("a"), begin("b")]);
    const grown = [];
    for (const [name, turn] of begun) void turn.noteSize(5 * MIB).then(() => grown.push(name));
    await nextTurn();
    expect(grown).toEqual(["a", "b"]);
  });

  test.each([
    ["ok", 130],
    ["short", 140],
  ])("large ones run singly at %s with %d MiB in use", async (level, usedMib) => {
    const { clock, memory, begin, begun } = smallNode();
    memory.measure(level, usedMib * MIB);
    await Promise.all([begin("a"), begin("b")]);
    const grown = [];
    for (const [name, turn] of begun) void turn.noteSize(5 * MIB).then(() => grown.push(name));
    await nextTurn();
    await clock.advance(10_000);
    expect(grown).toEqual(["a"]);
    begun.get("a")[Symbol.dispose]();
    await nextTurn();
    expect(grown).toEqual(["a", "b"]);
  });

  test.each([
    [100, 0, true, "give the node at least 512.0 MiB"],
    [100, 8, false, "wait, or give the node more memory"],
    [12, 0, false, "wait, or give the node more memory"],
  ])("one of %d MiB beside %d MiB of others is abandoned close to the limit", async (mib, othersMib, isTooLarge, remedy) => {
    const { clock, memory, turns, add } = smallNode();
    add("others", othersMib, { isBusy: true });
    using turn = await turns.begin("queue jobs");
    memory.measure("full", 215 * MIB);
    const failure = turn.noteSize(mib * MIB).catch((error) => error);
    await nextTurn();
    await clock.advance(6000);
    expect(await failure).toMatchObject({ code: "unavailable", message: expect.stringContaining(remedy) });
    expect(isTooLargeToLoad(await failure)).toBe(isTooLarge);
  });

  test("one that cannot fit is too large although other loads are waiting for it", async () => {
    const { clock, memory, turns } = smallNode();
    const [large, other] = await Promise.all([turns.begin("queue large"), turns.begin("queue other")]);
    memory.measure("full", 215 * MIB);
    const failure = large.noteSize(100 * MIB).catch((error) => error);
    void other.noteSize(6 * MIB);
    await nextTurn();
    await clock.advance(6000);
    expect(isTooLargeToLoad(await failure)).toBe(true);
  });

  test("an ordinary queue is loaded although something else has brought the node close to its limit", async () => {
    const { memory, turns } = smallNode();
    memory.measure("full", 215 * MIB);
    using turn = await turns.begin("queue jobs");
    let hasGrown = false;
    void turn.noteSize(5 * MIB).then(() => {
      hasGrown = true;
    });
    await nextTurn();
    expect(hasGrown).toBe(true);
  });
});
