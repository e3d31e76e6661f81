import { expect, test } from "bun:test";
import { START_RETRY_MS_MAX } from "../../src/domain/limits.ts";
import { PicoError } from "../../src/lib/errors.ts";
import { ClusterSecret } from "../../src/node/cluster-secret.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { SeededRandom } from "../support/seeded-random.ts";

function start(clusterSecret: (fresh: string) => Promise<string>) {
  const clock = new ManualClock();
  const stopping = new AbortController();
  const logged: unknown[] = [];
  const log = { warn: (message: string, fields?: unknown) => logged.push([message, fields]) };
  const secret = new ClusterSecret({ sql: { clusterSecret }, clock, random: new SeededRandom(1), log, stopping: stopping.signal });
  return { secret, clock, stopping, logged };
}

test("uses the secret stored in the database, not the proposed one", async () => {
  const proposed: string[] = [];
  const { secret, logged } = start(async (fresh) => {
    proposed.push(fresh);
    return "stored";
  });
  expect(secret.value).toBeNull();
  await secret.load();
  expect(secret.value).toBe("stored");
  expect(proposed).toEqual([expect.stringMatching(/^[0-9a-f]{64}$/)]);
  expect(logged).toEqual([]);
});

test("an unwritable database does not block startup and is retried, and the secret is never logged", async () => {
  let isFull = true;
  let proposed = "";
  const { secret, clock, logged } = start(async (fresh) => {
    proposed = fresh;
    if (isFull) throw new PicoError("storage_full", "no space");
    return fresh;
  });
  await secret.load();
  expect(secret.value).toBeNull();
  expect(logged.length).toBe(1);
  expect(JSON.stringify(logged)).not.toContain(proposed);
  await clock.advance(START_RETRY_MS_MAX);
  expect(secret.value).toBeNull();
  isFull = false;
  await clock.advance(START_RETRY_MS_MAX);
  expect(secret.value).toBe(proposed);
  expect(logged.length).toBe(1);
});

test("retries end when the node stops", async () => {
  let calls = 0;
  const { secret, clock, stopping } = start(async () => {
    calls += 1;
    throw new PicoError("database_failed", "away");
  });
  await secret.load();
  stopping.abort();
  await clock.advance(10 * START_RETRY_MS_MAX);
  expect(calls).toBe(1);
});
