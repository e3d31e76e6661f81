/** What an archive keeps if nobody gives `--keep`, and what a restore says about records that are due. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { PicoError } from "../../../../../src/lib/errors.ts";
import { listImages } from "../../../../../src/node/ops/backup/archive-format.ts";
import { Application } from "./application.ts";
import { CLUSTER_ID, World } from "./world.ts";

setDefaultTimeout(300_000);

const ARCHIVE = "s3://archive";
const HOUR_MS = 3_600_000;

test("a new archive keeps 7 generations, and fewer while space is short unless the number was given", async () => {
  await using world = await World.create();
  const cluster = world.cluster("original");
  await cluster.start();
  const archive = world.bucket(ARCHIVE);
  const generations = () => listImages(archive, CLUSTER_ID);
  const create = archive.create.bind(archive);
  let generationsMax = Number.POSITIVE_INFINITY;
  archive.create = async (key, bytes) => {
    if ((await generations()).length >= generationsMax) throw new PicoError("storage_full", "the bucket is full", {});
    return create(key, bytes);
  };
  const backUp = (...words) => world.pico("backup", ...cluster.flags, "--to", ARCHIVE, ...words);
  for (let night = 0; night < 7; night++) await backUp();
  expect(await backUp()).toContain("has 7 generations, and keeps 7");

  generationsMax = 4;
  const before = await generations();
  expect(await backUp("--keep", "7")).toMatch(/^1 .*lower --keep/s);
  expect(await generations()).toEqual(before);
  expect(await backUp()).toMatch(/^0 .*has 4 generations, and keeps 7.*deleted the oldest generation early/s);
  const [newest, ...others] = await generations();
  expect(others).toEqual(before.slice(0, 3));

  generationsMax = 1;
  expect(await backUp()).toMatch(/^1 .*Free space/s);
  expect(await generations()).toEqual([newest]);
  generationsMax = Number.POSITIVE_INFINITY;
  expect(await backUp()).toContain("has 2 generations, and keeps 7");
  await backUp("--keep", "1");
  expect(await backUp()).toContain("has 1 generation, and keeps 1");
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
