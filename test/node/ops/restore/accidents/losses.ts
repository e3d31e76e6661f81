/**
 * Each way in which a cluster goes on without acknowledged records. A function gets a cluster whose node 1 is running, runs `work` on the
 * cluster that it is given, loses what that has written, and returns the cluster that goes on.
 */
import { expect, spyOn } from "bun:test";
import * as floor from "../../../../../src/metadata/commands/floor.ts";
import * as logVersion from "../../../../../src/metadata/log/log-version.ts";
import { MetadataLog } from "../../../../../src/metadata/metadata-log.ts";
import { SurvivorSearch } from "../../../../../src/services/queues/restore/lost-periods.ts";
import { REACTION_MS } from "./damage.ts";
import { CLUSTER_ID } from "./world.ts";

export const ARCHIVE = "s3://archive";

/** Until the spy is restored, no queue searches for the jobs that have survived a loss. */
export function withoutSurvivorSearch() {
  return spyOn(SurvivorSearch.prototype, "run").mockResolvedValue(undefined);
}

/** Until the spies are restored, nodes act like those of 0.8.0, which register with command version 14, and do not raise the log above it. */
export function asRelease080() {
  const { register } = MetadataLog.prototype;
  const spies = [
    spyOn(MetadataLog.prototype, "register").mockImplementation(function (command, ...rest) {
      return register.call(this, { ...command, commandVersion: 14 }, ...rest);
    }),
    spyOn(floor, "isBelowFloor").mockImplementation(({ commandVersion }) => commandVersion < 14),
    spyOn(logVersion, "commandsToRaiseLog").mockImplementation((view) => (view.commandVersion < 14 ? [{ type: "enable_version_14" }] : [])),
    withoutSurvivorSearch(),
  ];
  const mockRestore = () => {
    for (const spy of spies.splice(0)) spy.mockRestore();
  };
  return { mockRestore, [Symbol.dispose]: mockRestore };
}

export async function succeed(world, ...words) {
  const output = await world.pico(...words);
  expect(output).toStartWith("0 ");
  return output;
}

async function crash(cluster) {
  // Heartbeats report how far the WAL is durable.
  await cluster.world.clock.advance(1500);
  await cluster.close();
  await cluster.world.clock.advance(REACTION_MS);
}

export async function restoreInto(world, name, archive = ARCHIVE) {
  const restored = world.cluster(name);
  await succeed(world, "restore", ...restored.flags, "--from", archive);
  await restored.start();
  return restored;
}

async function restoreAfter(cluster, work, name = "restored", archive = ARCHIVE) {
  await succeed(cluster.world, "backup", ...cluster.flags, "--to", archive);
  await work(cluster);
  await crash(cluster);
  return restoreInto(cluster.world, name, archive);
}

/**
 * Runs `work`, crashes the cluster, and deletes the end of the WAL from the first segment of `work` on. That includes what was written in
 * the background before the crash, such as a queue's kept jobs. A later segment that remained would turn the loss into a hole.
 */
async function loseEndOfWal(cluster, work) {
  const { world, wal, nodes } = cluster;
  await world.finish(nodes.get(1).engine.uploadNow());
  await world.clock.advance(1000);
  const earlier = await wal.keys(`${CLUSTER_ID}/wal/`);
  await work(cluster);
  await crash(cluster);
  await wal.delete((await wal.keys(`${CLUSTER_ID}/wal/`)).filter((key) => !earlier.includes(key)));
}

/** Returns a function that takes the bucket back to its present state. */
async function saveBucket(bucket) {
  const saved = await Promise.all((await bucket.keys()).map(async (key) => [key, await bucket.read(key)]));
  return async () => {
    await bucket.delete(await bucket.keys());
    for (const [key, bytes] of saved) await bucket.create(key, bytes);
  };
}

export const LOSSES = {
  "a restore of a backup": (cluster, work) => restoreAfter(cluster, work),

  async "a second restore of the same backup"(cluster, work) {
    const first = await restoreAfter(cluster, async () => {}, "first");
    await work(first);
    await crash(first);
    return restoreInto(cluster.world, "second");
  },

  async "a restore of a restored cluster"(cluster, work) {
    const first = await restoreAfter(cluster, async () => {}, "first");
    return restoreAfter(first, work, "second", "s3://second-archive");
  },

  async "a restore from the mirror, with an earlier copy of the WAL"(cluster, work) {
    await loseEndOfWal(cluster, work);
    await cluster.removeDatabase();
    await succeed(cluster.world, "restore", ...cluster.flags);
    await cluster.start();
    return cluster;
  },

  async "a restore with other tools"(cluster, work) {
    const restores = [cluster.saveDatabase(), await saveBucket(cluster.store), await saveBucket(cluster.wal)];
    await work(cluster);
    await crash(cluster);
    for (const restore of restores) await restore();
    await cluster.start(1, { isRestored: true });
    return cluster;
  },

  async "an accepted loss of the WAL"(cluster, work) {
    await loseEndOfWal(cluster, work);
    await cluster.start(1, { acceptsMissing: true });
    return cluster;
  },

  async "an accepted rollback of the database"(cluster, work) {
    const { world, nodes } = cluster;
    await world.finish(nodes.get(1).engine.uploadNow());
    const rollBack = cluster.saveDatabase();
    await work(cluster);
    await world.finish(nodes.get(1).engine.uploadNow());
    await crash(cluster);
    await rollBack();
    await cluster.start(1, { acceptsMissing: true });
    return cluster;
  },
};
