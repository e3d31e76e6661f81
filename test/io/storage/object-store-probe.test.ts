import { expect, test } from "bun:test";
import { PROBE_LEFTOVER_AGE_MS, probeObjectStore } from "../../../src/io/storage/object-store-probe.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { FaultyStore, failure } from "../../support/faulty-store.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

/** Returns a store with `count` leftover probe keys that are old enough to delete. */
async function withLeftovers(count: number) {
  const clock = new ManualClock();
  const store = new FaultyStore(clock);
  const random = new SeededRandom(1);
  store.refusal = () => "AccessDenied";
  for (let i = 0; i < count; i++) await probeObjectStore(store, "c", random);
  store.refusal = () => null;
  await clock.advance(PROBE_LEFTOVER_AGE_MS);
  return { store, leftovers: await store.keys(), probe: () => probeObjectStore(store, "c", random) };
}

test("the probe reports each key that it could not delete, including its own", async () => {
  const { store, leftovers, probe } = await withLeftovers(3);
  const [rejected = ""] = leftovers;
  store.refusal = (key) => (key === rejected || !leftovers.includes(key) ? "AccessDenied" : null);
  const undeleted = await probe();
  const [own = ""] = (await store.keys()).filter((key) => !leftovers.includes(key));
  expect(undeleted).toEqual([rejected, own].map((key) => ({ key, reason: `AccessDenied: ${key} is refused` })));
  expect((await store.keys()).sort()).toEqual([rejected, own].sort());
  store.refusal = () => null;
  expect(await probe()).toEqual([]);
  expect(await store.keys()).toEqual([own]);
});

test("a failed delete call does not fail the probe, and all its keys are reported", async () => {
  const { store, leftovers, probe } = await withLeftovers(2);
  store.onDelete = () => {
    throw failure();
  };
  const undeleted = await probe();
  expect(undeleted).toHaveLength(3);
  expect(undeleted.map(({ key }) => key)).toEqual(expect.arrayContaining(leftovers));
  expect(undeleted[0]?.reason).toBe("the store is away");
});

test("an unsupported feature is reported with the store's own message", async () => {
  const store = new FaultyStore(new ManualClock());
  const storeMessage = "S3 create failed: Server side encryption specified but KMS is not configured (501 NotImplemented)";
  store.onCreate = () => {
    throw new PicoError("storage_failed", storeMessage, { status: 501, code: "NotImplemented" });
  };
  const error = await probeObjectStore(store, "c", new SeededRandom(1)).catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({
    code: "settings",
    message: expect.stringContaining(`lacks a required feature: ${storeMessage}; use a store`),
  });
});
