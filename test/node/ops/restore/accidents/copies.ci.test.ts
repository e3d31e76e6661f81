/**
 * Crosses each location that a copy can inherit from its original with each way to make a copy. The copy is refused, or runs for a day.
 * The original then crashes, and must have lost nothing.
 */
import { describe, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import fs from "node:fs";
import { dirname, join } from "node:path";
import * as floor from "../../../../../src/metadata/commands/floor.ts";
import * as logVersion from "../../../../../src/metadata/log/log-version.ts";
import { MetadataLog } from "../../../../../src/metadata/metadata-log.ts";
import { bucketConfigFromUri } from "../../../../../src/node/config/bucket-config.ts";
import { setupIn } from "../../../../../src/node/ops/backup/core/setup.ts";
import { backUpToDirectory } from "../../../../../src/node/ops/restore/copy-setup.ts";
import { NO_ADDRESSES } from "../../../../support/core-settings.ts";
import { IS_LONG_RUN } from "../../../../support/long-run.ts";
import { MemoryNode } from "../../../../support/memory-node.ts";
import { collectedLog } from "../../../../support/node-logs.ts";
import { Application } from "./application.ts";
import { CLUSTER_ID, World } from "./world.ts";

setDefaultTimeout(300_000);

const ARCHIVE = "s3://archive";
const HOUR_MS = 3_600_000;

async function startOriginal(world) {
  const cluster = world.cluster("original");
  const node = await cluster.start();
  const application = new Application(cluster);
  await application.create({ records: node, readers: node, letters: node });
  await application.append("before the backup");
  for (const name of ["/s", "/t"]) await application.flush(name);
  // An idle cluster's WAL is empty.
  await world.finish(node.engine.uploadNow());
  await world.clock.advance(2000);
  return application;
}

/** The cluster's locations, as the settings of a node. */
function setupOf({ locations: { database, storage, wal, files } }) {
  const bucket = (uri) => ({
    kind: "bucket",
    id: 0,
    config: bucketConfigFromUri({ path: uri.slice("s3://".length), parameters: new Map() }, ""),
  });
  const { wal: ownWal, ...rest } = setupIn(dirname(database), CLUSTER_ID);
  return { ...rest, storage: bucket(storage), wal: { ...bucket(wal), parameters: ownWal.parameters }, files: bucket(files) };
}

async function restoreArchive({ world, flags }, inherited, ...words) {
  expect(await world.pico("backup", ...flags, "--to", ARCHIVE)).toStartWith("0 ");
  const restore = async (copy) => (await world.pico("restore", ...copy.flags, "--from", ARCHIVE, ...words)).startsWith("0 ");
  const copy = world.cluster("copy", inherited);
  if (await restore(copy)) return copy;
  if (inherited.database !== undefined) return null;
  // The operator corrects the flags of the restore, but the shell that starts the node still has the variables.
  expect(await restore(world.cluster("copy"))).toBe(true);
  return copy;
}

/** Each returns the copy, or null if it is refused before it can start. */
const FORMS = {
  "an archive": restoreArchive,
  "a forced rehearsal": (original, inherited) => restoreArchive(original, inherited, "--rehearsal", "--force"),

  /** The directory's objects and tables are moved into buckets, which the nodes of this test can read. */
  async "a data directory"(original, inherited) {
    const { world } = original;
    const directory = join(world.folder.path, "copy");
    const deps = { clusterId: CLUSTER_ID, clock: world.clock, random: world.newRandom(), log: collectedLog, onProgress() {} };
    await backUpToDirectory(deps, setupOf(original), directory, { isForced: false, isVerifying: false });
    const own = world.cluster("copy");
    for (const [part, bucket] of Object.entries({ objects: own.store, files: own.files })) {
      const cwd = join(directory, part);
      for (const key of new Bun.Glob("**").scanSync({ cwd })) await bucket.create(key, fs.readFileSync(join(cwd, key)));
    }
    if (inherited.database === undefined) return world.cluster("copy", inherited, { isFilesRootGiven: inherited.files !== undefined });
    const starting = MemoryNode.start({ ...setupOf(original), dataDirectory: directory });
    expect(await starting.then((node) => node[Symbol.asyncDispose](), String)).toContain(
      `${join(directory, "meta.db")} comes from a backup`,
    );
    return null;
  },
};

/** Both get records. The original uploads none of its own, so its WAL has them all. */
async function runForADay(original, copy) {
  const { world } = original.cluster;
  const appended = ["before the backup"];
  for (let hour = 0; hour < 24; hour += 4) {
    appended.push(`original at ${hour}`);
    await original.append(`original at ${hour}`);
    await copy?.append(`copy at ${hour}`);
    for (const name of ["/s", "/t"]) {
      // Its export may stall, but it must not harm the original's.
      await copy?.flush(name).catch(() => {});
      await original.flush(name);
    }
    if (copy !== null) await world.finish(copy.cluster.running[0].engine.uploadNow());
    await world.jump(4 * HOUR_MS);
  }
  await copy?.append("in the copy's WAL");
  return appended;
}

async function checkOriginal(original, appended) {
  const { world, flags } = original.cluster;
  await original.cluster.close();
  await original.cluster.start();
  await original.append("after the crash");
  const all = [...appended, "after the crash"];
  for (const name of ["/s", "/t"]) await original.flush(name);
  expect({ records: await original.read("/s"), files: await original.exported(), rows: await original.tableRows() }).toEqual({
    records: all,
    files: all,
    rows: all,
  });
  expect(await world.pico("backup", ...flags, "--to", ARCHIVE)).toStartWith("0 ");
}

const INHERITED = {
  nothing: () => ({}),
  "all locations": ({ locations }) => locations,
  "--storage": ({ locations: { storage } }) => ({ storage }),
  "--wal": ({ locations: { wal } }) => ({ wal }),
  "--files": ({ locations: { files } }) => ({ files }),
  "--wal and --files under other names"({ world, locations }) {
    for (const part of ["wal", "files"]) world.addAlias(`s3://${part}-alias`, locations[part]);
    return { wal: "s3://wal-alias", files: "s3://files-alias" };
  },
};

/** Outside a long run, each location is inherited with one form of backup, and all of them together with each. */
const SAMPLE = {
  "an archive": ["nothing", "all locations", "--storage", "--wal and --files under other names"],
  "a forced rehearsal": ["all locations", "--files"],
  "a data directory": ["all locations", "--wal", "--files"],
};

describe.each(Object.keys(FORMS))("a copy from %s", (form) => {
  test.each(IS_LONG_RUN ? Object.keys(INHERITED) : SAMPLE[form])("with %s of the original", async (inherited) => {
    await using world = await World.create();
    const original = await startOriginal(world);
    const copy = await FORMS[form](original.cluster, INHERITED[inherited](original.cluster));
    const isRunning = await copy?.start().then(Boolean, (error) => expect(error.code).toBeOneOf(["corrupt", "settings"]));
    // A real recovery keeps the flags, and must start.
    if (inherited === "nothing" || inherited === "--wal") expect(isRunning).toBe(true);
    await checkOriginal(original, await runForADay(original, isRunning ? new Application(copy) : null));
  });

  test("with the original's --storage from its second start on", async () => {
    await using world = await World.create();
    const original = await startOriginal(world);
    const copy = await FORMS[form](original.cluster, {});
    await world.finish((await copy.start()).stop());
    await copy.close();
    const again = world.cluster("copy", { storage: original.cluster.locations.storage }, copy.settings);
    expect(await again.start().catch(String)).toContain("was restored into another store");
  });

  test("with the original's --wal, while the original is down with records that are only there", async () => {
    await using world = await World.create();
    const original = await startOriginal(world);
    const copy = await FORMS[form](original.cluster, { wal: original.cluster.locations.wal });
    await original.append("only in the WAL");
    await original.cluster.close();
    await copy.start();
    for (let round = 0; round < 6; round++) await world.jump(4 * HOUR_MS);
    await checkOriginal(original, ["before the backup", "only in the WAL"]);
  });

  test("with the original's --wal, when both crash and the copy starts with --accept-missing", async () => {
    await using world = await World.create();
    const original = await startOriginal(world);
    const copy = await FORMS[form](original.cluster, { wal: original.cluster.locations.wal });
    await original.cluster.close();
    await original.cluster.start(2);
    await original.cluster.world.clock.advance(10_000);
    await original.append("in a run that the copy does not know");
    const keys = await original.cluster.wal.keys(`${CLUSTER_ID}/wal/2/`);
    await copy.start(1, { acceptsMissing: true });
    expect(await original.cluster.wal.keys(`${CLUSTER_ID}/wal/2/`)).toEqual(keys);
    expect(await new Application(copy).read("/s")).toEqual(["before the backup"]);
    await original.append("after the copy's start");
  });

  test("with the archive of the original", async () => {
    await using world = await World.create();
    const original = await startOriginal(world);
    const copy = await FORMS[form](original.cluster, {});
    await copy.start();
    await world.pico("backup", ...original.cluster.flags, "--to", ARCHIVE, "--keep", "1");
    const [atOfOriginal] = /\d{4}-\S+Z/.exec(await world.pico("backup", "--to", ARCHIVE, "--list"));
    const appended = await runForADay(original, new Application(copy));
    for (let night = 0; night < 2; night++) await world.pico("backup", ...copy.flags, "--to", ARCHIVE);
    expect(await world.pico("backup", "--to", ARCHIVE, "--list")).toMatch(new RegExp(`${atOfOriginal} .* ok`));
    await checkOriginal(original, appended);
  });
});

describe("a copy that has taken over the files of an original that is gone", () => {
  test("exports nothing until it claims them, and then takes the table back to the backup", async () => {
    await using world = await World.create();
    const original = await startOriginal(world);
    const copy = new Application(await FORMS["a data directory"](original.cluster, { files: original.cluster.locations.files }));
    const node = await copy.cluster.start();
    await copy.appendTo("/t", "in the copy");
    expect(await copy.flush("/t").catch(String)).toContain("pico admin claim-files");
    await original.appendTo("/t", "after the backup");
    await original.flush("/t");
    await original.cluster.close();

    expect(await world.request(() => node.files.claimRoot())).toEqual({ root: "s3://original-files", isNew: true });
    await copy.flush("/t");
    expect(await copy.tableRows()).toEqual(["before the backup", "in the copy"]);
    await copy.cluster.close();
    const restarted = await copy.cluster.start();
    expect(await world.request(() => restarted.files.claimRoot())).toMatchObject({ isNew: false });
  });

  test.each([
    ["its name", "s3://original-files", false],
    ["another name, if it has files of the original", "s3://alias", true],
  ])("is told to claim a root without tables that has %s", async (_, files, isFlushed) => {
    await using world = await World.create();
    const original = new Application(world.cluster("original"));
    await original.createStream(await original.cluster.start(), "/s");
    await original.at("/s", (node) => node.files.configure("/s", { format: "jsonl" }));
    await original.appendTo("/s", "one");
    if (isFlushed) await original.flush("/s");
    world.addAlias("s3://alias", "s3://original-files");
    await world.pico("backup", ...original.cluster.flags, "--to", ARCHIVE);
    const copy = new Application(world.cluster("copy", { files }));
    expect(await world.pico("restore", ...copy.cluster.flags, "--from", ARCHIVE, "--force")).toMatch(/^0 .*pico admin claim-files/s);
    await copy.cluster.start();
    await copy.appendTo("/s", "two");
    expect(await copy.flush("/s").catch(String)).toContain("pico admin claim-files");
  });

  test("is told to claim a root from which the original has removed its tables, because both export plain files", async () => {
    await using world = await World.create();
    const original = await startOriginal(world);
    const { cluster } = original;
    await world.pico("backup", ...cluster.flags, "--to", ARCHIVE);
    await cluster.files.delete(await cluster.files.keys());
    const copy = new Application(world.cluster("copy", { files: cluster.locations.files }));
    expect(await world.pico("restore", ...copy.cluster.flags, "--from", ARCHIVE)).toMatch(/^0 .*pico admin claim-files/s);
    await copy.cluster.start();
    await copy.append("in the copy");
    expect(await copy.flush("/s").catch(String)).toContain("pico admin claim-files");
    expect(await cluster.files.keys("s/")).toEqual([]);
  });

  test("needs no claim if it exports only tables and the root has lost them, as in a recovery on a new disk", async () => {
    await using world = await World.create();
    const original = await startOriginal(world);
    const { cluster } = original;
    await original.at("/s", ({ files }) => files.configure("/s", { format: null }));
    await world.pico("backup", ...cluster.flags, "--to", ARCHIVE);
    await cluster.close();
    await cluster.files.delete(await cluster.files.keys());
    const copy = new Application(world.cluster("copy", { files: cluster.locations.files }));
    expect(await world.pico("restore", ...copy.cluster.flags, "--from", ARCHIVE)).toStartWith("0 ");
    await copy.cluster.start();
    await copy.append("new");
    await copy.flush("/t");
    expect(await copy.tableRows()).toEqual(["before the backup", "new"]);
  });

  test("needs no claim after an upgrade, if an earlier release has run on it", async () => {
    await using world = await World.create();
    const { register } = MetadataLog.prototype;
    using asOldRelease = spyOn(MetadataLog.prototype, "register").mockImplementation(function (command, counter) {
      return register.call(this, { ...command, commandVersion: 11 }, counter);
    });
    using withoutFloor = spyOn(floor, "isBelowFloor").mockReturnValue(false);
    using withoutRaise = spyOn(logVersion, "commandsToRaiseLog").mockReturnValue([]);
    const original = await startOriginal(world);
    const copy = new Application(await FORMS["a data directory"](original.cluster, { files: original.cluster.locations.files }));
    await original.cluster.close();
    const old = await copy.cluster.open(1);
    await world.finish(old.start(NO_ADDRESSES).then(() => old.stop()));
    for (const spy of [asOldRelease, withoutFloor, withoutRaise]) spy.mockRestore();
    await copy.cluster.start();
    await copy.append("new");
    await copy.flush("/t");
    expect(await copy.tableRows()).toEqual(["before the backup", "new"]);
  });

  test.each(["jsonl", "parquet"])("does not take a %s file with other records of the same size for its own", async (format) => {
    await using world = await World.create();
    const original = await startOriginal(world);
    const { cluster } = original;
    await original.createStream(cluster.running[0], "/orders");
    await original.at("/orders", ({ files }) => files.configure("/orders", { format }));
    await original.appendTo("/orders", "order 1");
    await original.flush("/orders");
    await world.pico("backup", ...cluster.flags, "--to", ARCHIVE);
    await world.clock.advance(1000);
    await original.appendTo("/orders", "order 2");
    await original.flush("/orders");
    await cluster.close();

    const copy = new Application(world.cluster("copy", { files: cluster.locations.files }));
    expect(await world.pico("restore", ...copy.cluster.flags, "--from", ARCHIVE, "--force")).toStartWith("0 ");
    await world.clock.advance(1000);
    await copy.cluster.start();
    await copy.appendTo("/orders", "order 3");
    expect(await copy.flush("/orders").catch(String)).toMatch(/exists with other records.*move it/);
    await cluster.files.delete((await cluster.files.keys("orders/")).slice(1));
    await copy.flush("/orders");
    expect(await cluster.files.keys("orders/")).toHaveLength(2);
  });
});

test("a restore with all locations of the original names each that is in use", async () => {
  await using world = await World.create();
  const original = await startOriginal(world);
  const { flags } = original.cluster;
  await original.append("in the WAL");
  await world.pico("backup", ...flags, "--to", ARCHIVE);
  expect(await world.pico("restore", ...flags, "--from", ARCHIVE)).toMatch(
    /^1 .*meta\.db already exists.*give --storage an.*give --wal an/,
  );
});

test("a restore that lacks data and would take over a table names both before --force, and again with it", async () => {
  await using world = await World.create();
  const { cluster } = await startOriginal(world);
  await world.pico("backup", ...cluster.flags, "--to", ARCHIVE);
  const archive = world.bucket(ARCHIVE);
  await archive.delete((await archive.keys(`${CLUSTER_ID}.backup/objects/`)).slice(0, 1));
  const restore = (name, ...flags) =>
    world.pico("restore", ...world.cluster(name, { files: cluster.locations.files }).flags, "--from", ARCHIVE, ...flags);
  const both = /(?=.*the data object \S+ is missing)(?=.*s3:\/\/original-files already holds .* takes the tables there back)/s;
  const filesBefore = await cluster.files.keys();
  expect(await restore("refused")).toMatch(new RegExp(`^1 ${both.source}`, "s"));
  expect(await cluster.files.keys()).toEqual(filesBefore);
  expect(await restore("forced", "--force")).toMatch(new RegExp(`^0 ${both.source}`, "s"));
});

test("a start that has lost both a WAL segment and its data objects names both before --accept-missing", async () => {
  await using world = await World.create();
  const original = await startOriginal(world);
  const { cluster } = original;
  for (const body of ["lost", "kept"]) await original.append(body);
  await world.clock.advance(1500);
  await cluster.close();
  await cluster.wal.delete((await cluster.wal.keys(`${CLUSTER_ID}/wal/`)).slice(-2, -1));
  await cluster.store.delete(await cluster.store.keys(`${CLUSTER_ID}/data/`));
  const refusal = await cluster.start().catch(String);
  expect(refusal).toMatch(/has none for cluster picomq.*With --accept-missing, /);
  expect(refusal).toMatch(/was durable, but it is missing or corrupt.*With --accept-missing, the records in the missing segments are lost/);
});

test("the marks and notices of a copy keep their stored form, because a later release must find them", async () => {
  await using world = await World.create();
  const copy = await FORMS["an archive"]((await startOriginal(world)).cluster, {});
  await copy.start();
  await copy.close();
  const { metadata } = await copy.start(1, { acceptsMissing: true });
  const named = ({ nodeId, nodeEpoch }) => `${nodeId}@${nodeEpoch}`;
  const keyOf = (name) => `picomq/copy/${name.replace("@", "/")}`;
  const [, restore, ...runs] = Array.from(metadata.view.registrations())
    .sort((left, right) => left.streamIdBlocks[0] - right.streamIdBlocks[0])
    .map(({ name }) => named(name));
  const marksIn = async (bucket) =>
    Promise.all((await bucket.keys("picomq/copy/")).map(async (key) => [key, Buffer.from(await bucket.read(key)).toString()]));
  expect(await marksIn(copy.store)).toEqual([[keyOf(restore), restore]]);
  expect(await marksIn(copy.wal)).toEqual(runs.map((run) => [keyOf(run), restore]));
  const notices = ["files ", "loss "].flatMap((prefix) => metadata.view.listStreams(prefix, null, 10).map(({ name }) => name));
  expect(notices).toEqual([`files ${restore} ${Bun.CryptoHasher.hash("sha256", "s3://copy-files", "hex")}`, `loss ${runs.at(-1)}`]);
});

test("a copy with --pause-retention still has everything a month later", async () => {
  await using world = await World.create();
  const original = await startOriginal(world);
  const [node] = original.cluster.running;
  const expiring = {
    "/ttl": { ttlSeconds: 3600n },
    "/expires": { expiresAtMs: world.clock.nowMs() + HOUR_MS },
    "/retained": { retention: { ms: HOUR_MS, bytes: null } },
    "/jobs": {},
  };
  for (const [name, settings] of Object.entries(expiring)) {
    await original.createStream(node, name, settings);
    await original.appendTo(name, "kept");
  }
  await world.request(() => node.queues.create("jobs", { source: "/jobs", trim: true }));
  const { messages } = await world.request(() => node.queues.receive("jobs", { max: 1, waitMs: 0, leaseMs: null }, AbortSignal.any([])));
  await world.request(() => node.queues.settle("jobs", { ack: [messages[0].receipt] }));
  const copy = new Application(await FORMS["an archive"](original.cluster, {}));
  await original.cluster.close();

  world.clock.stall(30 * 24 * HOUR_MS);
  await copy.cluster.start(1, { isRetentionPaused: true });
  for (let round = 0; round < 3; round++) {
    await copy.at("queue jobs", ({ queues }) => queues.describe("jobs"));
    await world.clock.advance(15_000);
    await world.jump(8 * HOUR_MS);
  }
  const found = {};
  for (const name of Object.keys(expiring)) found[name] = await copy.read(name).catch((error) => error.code);
  expect(found).toEqual({ "/ttl": ["kept"], "/expires": ["kept"], "/retained": ["kept"], "/jobs": ["kept"] });

  await copy.cluster.close();
  await copy.cluster.start();
  expect(await copy.read("/expires").catch((error) => error.code)).toBe("not_found");
});
