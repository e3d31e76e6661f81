import { expect, test } from "bun:test";
import { HEARTBEAT_TRUST_MS } from "../../../src/domain/limits.ts";
import { ExitWatch, FIRST_CONTACT_RETRY_MS } from "../../../src/services/ownership/exit-watch.ts";
import { nodeName } from "../../metadata/state-fixture.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { noted } from "../../support/noted-log.ts";

const PEER = nodeName(2);
const PEER_ADDRESS = "http://peer.test:4437";

const entryAt = (pico) => ({ state: "live", addresses: { pico, durableStreams: null, admin: null } });

function setUp({ ownAddress = "http://self.test:4437", presence = 42, port = "open" } = {}) {
  const clock = new ManualClock();
  const { log, lines } = noted();
  const world = { isHeld: true, isDatabaseDown: false, port, lockChecks: 0, probes: 0, exits: 0 };
  const watch = new ExitWatch({
    clock,
    log,
    view: { registration: () => entryAt(PEER_ADDRESS) },
    presence: {
      isHeld: async (key) => {
        expect(key).toBe(presence);
        world.lockChecks += 1;
        if (world.isDatabaseDown) throw new Error("the database is down");
        return world.isHeld;
      },
    },
    probePort: async (address) => {
      expect(address).toBe(PEER_ADDRESS);
      world.probes += 1;
      return world.port;
    },
    onExited: () => {
      world.exits += 1;
    },
  });
  /** Returns whether the peer counts as exited after a poll that saw this heartbeat. */
  const poll = async (counter, stalledMs) => {
    watch.check(entryAt(ownAddress), [{ registration: PEER, counter, stalledMs, reported: { presence } }]);
    await clock.advance(0);
    return watch.hasExited(PEER, counter);
  };
  return { clock, lines, world, watch, poll };
}

test("a peer has exited if its counter is unchanged, it has no connection, and its port is closed", async () => {
  const { world, watch, poll } = setUp();
  await poll(1, 0);
  Object.assign(world, { isHeld: false, port: "refused" });
  expect([await poll(2, 0), await poll(2, 250), await poll(2, 500)]).toEqual([false, true, true]);
  expect(world.exits).toBe(1);
  // A later heartbeat voids the verdict.
  expect(watch.hasExited(PEER, 3)).toBe(false);
});

test.each([
  ["keeps a connection, as in a stall", { isHeld: true, port: "refused" }],
  ["keeps its port, as when it has lost the database", { isHeld: false, port: "open" }],
  ["does not respond to the connect", { isHeld: false, port: "unknown" }],
  ["cannot be checked", { isHeld: false, port: "refused", isDatabaseDown: true }],
])("a silent peer has not exited if it %s", async (_name, changes) => {
  const { world, poll } = setUp();
  await poll(1, 0);
  Object.assign(world, changes);
  expect([await poll(1, 250), await poll(1, 4000)]).toEqual([false, false]);
  expect(world.lockChecks).toBe(2);
});

test("a healthy peer costs one connection in all, and no query", async () => {
  const { world, poll } = setUp();
  for (let counter = 1; counter <= 10; counter++) await poll(counter, 0);
  expect(world).toMatchObject({ probes: 1, lockChecks: 0 });
});

test("a peer that announces no presence is never checked", async () => {
  const { world, poll } = setUp({ presence: null });
  await poll(1, 0);
  expect(await poll(1, 4000)).toBe(false);
  expect(world).toMatchObject({ probes: 0, lockChecks: 0 });
});

test("a refusal means nothing until the address has accepted once", async () => {
  const { clock, lines, world, poll } = setUp({ port: "refused" });
  world.isHeld = false;
  expect([await poll(1, 0), await poll(1, 250), await poll(1, 4000)]).toEqual([false, false, false]);
  expect(world.probes).toBe(1);
  await clock.advance(FIRST_CONTACT_RETRY_MS);
  await poll(2, 0);
  expect(lines).toMatchObject([{ text: expect.stringContaining("cannot connect"), fields: { address: PEER_ADDRESS } }]);

  world.port = "open";
  await clock.advance(FIRST_CONTACT_RETRY_MS);
  await poll(3, 0);
  world.port = "refused";
  expect(await poll(3, 250)).toBe(true);
});

test("a node that was started at a silent peer's address needs only the free presence and a second", async () => {
  const { world, poll } = setUp({ ownAddress: PEER_ADDRESS });
  expect(await poll(9, HEARTBEAT_TRUST_MS)).toBe(false);
  world.isHeld = false;
  expect([await poll(9, HEARTBEAT_TRUST_MS - 1), await poll(9, HEARTBEAT_TRUST_MS)]).toEqual([false, true]);
  expect(world.probes).toBe(0);
});

test("a peer that shares this node's address while both run gets the whole timeout", async () => {
  const { world, poll } = setUp({ ownAddress: PEER_ADDRESS });
  await poll(9, 0);
  await poll(10, 0);
  world.isHeld = false;
  expect(await poll(10, 4000)).toBe(false);
});
