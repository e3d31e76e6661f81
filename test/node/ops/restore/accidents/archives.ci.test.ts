/** What an archive keeps if nobody gives `--keep`, and what a restore says about records that are due. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { PicoError } from "../../../../../src/lib/errors.ts";
import { backupRoot, listImages } from "../../../../../src/node/ops/backup/core/archive-format.ts";
import { outputName } from "../../../../../src/services/queues/definitions/output-streams.ts";
import { filesIn, makeFilledSite } from "../../backup/site.ts";
import { Application } from "./application.ts";
import { CLUSTER_ID, World } from "./world.ts";

setDefaultTimeout(300_000);

const ARCHIVE = "s3://archive";
const HOUR_MS = 3_600_000;

test("a new archive keeps 7 generations, and fewer while space is short unless the number was given", async () => {
  await using world = await World.create();
  const cluster = world.cluster("original");
  const node = await cluster.start();
  const archive = world.bucket(ARCHIVE);
  const generations = () => listImages(archive, CLUSTER_ID);
  const create = archive.create.bind(archive);
  const usedBytes = async () => {
    const sizes = await Promise.all((await archive.keys()).map((key) => archive.size(key)));
    return sizes.reduce((sum, size) => sum + size, 0);
  };
  let quotaBytes = Number.POSITIVE_INFINITY;
  archive.create = async (key, bytes) => {
    if ((await usedBytes()) + bytes.length > quotaBytes) throw new PicoError("storage_full", "the bucket is full", {});
    return create(key, bytes);
  };
  const backUp = (...words) => world.pico("backup", ...cluster.flags, "--to", ARCHIVE, ...words);
  for (let night = 0; night < 7; night++) await backUp();
  expect(await backUp()).toContain("has 7 generations, and keeps 7");

  quotaBytes = await usedBytes();
  const before = await generations();
  expect(await backUp("--keep", "7")).toMatch(/^1 .*lower --keep/s);
  expect(await generations()).toEqual(before);
  expect(await backUp()).toMatch(/^0 .*has [56] generations, and keeps 7.*deleted the oldest [23] generations early/s);
  const after = await generations();
  expect(after.slice(1)).toEqual(before.slice(0, after.length - 1));

  const application = new Application(cluster);
  await application.createStream(node, "/large");
  await application.appendTo("/large", randomBytes(2 * quotaBytes).toString("base64"));
  expect(await backUp()).toMatch(/^1 .*Free space/s);
  expect(await generations()).toEqual(after);
  quotaBytes = Number.POSITIVE_INFINITY;
  expect(await backUp()).toContain(`has ${after.length + 1} generations, and keeps 7`);
  await backUp("--keep", "1");
  expect(await backUp()).toContain("has 1 generation, and keeps 1");
});

test("a backup to the node's disk deletes generations early only if it then fits", async () => {
  await using site = await makeFilledSite(randomBytes(1_000_000).toString("base64"));
  // In a directory without an archive, a backup without --keep would be a data directory.
  fs.mkdirSync(`${site.archive}/${backupRoot("picomq")}`, { recursive: true });
  const { backUp } = site;
  await backUp();
  await site.run((node) => fetch(`${node.url}/p`, { method: "DELETE" }));
  for (let night = 0; night < 2; night++) await backUp();
  const before = await site.times();
  expect(before).toHaveLength(3);

  const usedBytes = () => filesIn(site.archive, "**").reduce((sum, path) => sum + fs.statSync(path).size, 0);
  const reservedBytes = 512 * 2 ** 20;
  let capacityBytes = reservedBytes / 2;
  using _ = spyOn(fs.promises, "statfs").mockImplementation(async () => ({
    bsize: 1,
    blocks: 2 ** 40,
    bavail: capacityBytes - usedBytes(),
  }));
  expect(await backUp()).toMatch(/^1 .*Free space/s);
  expect(await site.times()).toEqual(before);
  capacityBytes = reservedBytes + usedBytes();
  expect(await backUp()).toMatch(/^0 .*deleted the oldest 1 generation early/s);
  expect((await site.times()).slice(1)).toEqual(before.slice(0, 2));
});

test("a restore warns of an unknown parameter in the URI of its store", async () => {
  await using world = await World.create();
  const original = world.cluster("original");
  await original.start();
  await world.pico("backup", ...original.flags, "--to", ARCHIVE);
  const { flags, locations } = world.cluster("copy");
  const misspelled = flags.map((word) => word.replace(locations.storage, `${locations.storage}?cipher=aes`));
  expect(await world.pico("restore", ...misspelled, "--from", ARCHIVE)).toContain("the parameter cipher of");
});

test("a restore names the streams and topics that retention or expiry is about to remove, and no others", async () => {
  await using world = await World.create();
  const original = new Application(world.cluster("original"));
  const node = await original.cluster.start();
  const retention = { ms: HOUR_MS, bytes: null };
  const streams = {
    "/aged": { retention },
    "/young": { retention: { ms: 9 * HOUR_MS, bytes: null } },
    "/expires": { expiresAtMs: world.clock.nowMs() + HOUR_MS },
    "/lasting": {},
  };
  for (const [name, settings] of Object.entries(streams)) await original.createStream(node, name, settings);
  await original.createStream(node, "/empty", { retention });
  await world.request(() => node.topics.create({ name: "/topic", contentType: "text/plain", retention, shape: { partitions: 2 } }));
  for (const name of [...Object.keys(streams), "/topic"]) await original.appendTo(name, "record");
  await world.pico("backup", ...original.cluster.flags, "--to", ARCHIVE);
  await original.cluster.close();
  const restore = (name) => world.pico("restore", ...world.cluster(name).flags, "--from", ARCHIVE);
  expect(await restore("early")).not.toContain("--pause-retention");
  world.clock.stall(2 * HOUR_MS);
  expect(await restore("late")).toMatch(/^0 .*remove records of \/aged, \/topic; .*--pause-retention.*delete \/expires with/s);
});

test("a restore counts the outputs of jobs that are past their TTL, but not those whose TTL is merely short", async () => {
  await using world = await World.create();
  const original = new Application(world.cluster("original"));
  const node = await original.cluster.start();
  await original.createStream(node, "/s");
  await world.request(() => node.queues.create("s", {}));
  const queueId = node.metadata.view.streamByName("queue s").streamId;
  const timestampMs = world.clock.nowMs();
  for (const [offset, ttlSeconds] of [300n, 3600n, 86_400n].entries()) {
    await original.createStream(node, outputName("/s", queueId, { segmentId: 0, offset, timestampMs }), { ttlSeconds });
  }
  await world.request(() => node.stop());
  await world.pico("backup", ...original.cluster.flags, "--to", ARCHIVE);
  const restore = (name) => world.pico("restore", ...world.cluster(name).flags, "--from", ARCHIVE);
  expect(await restore("early")).not.toContain("--pause-retention");
  world.clock.stall(2 * HOUR_MS);
  expect(await restore("late")).toMatch(/^0 .*delete the results and output of up to 2 jobs; .*--pause-retention/s);
});
