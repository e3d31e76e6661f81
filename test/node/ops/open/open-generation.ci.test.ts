/** What an opened backup serves, and what it reports if a part is missing. `harmless.ci.test.ts` has what it must not do. */
import { expect, setDefaultTimeout, test } from "bun:test";
import fs from "node:fs";
import { messageOf } from "../../../../src/lib/errors.ts";
import { setupIn } from "../../../../src/node/ops/backup/core/setup.ts";
import { createStream, fetchFrom, produce } from "../../../api/kafka/data/requests.ts";
import { startKafkaNode } from "../../../api/kafka/support/nodes.ts";
import { fetchOffset, RawProducer, TOPIC } from "../../../api/kafka/transactions/producer.ts";
import { FileNode, filesIn, makeFilledSite, makeSite, onlyFile, pico } from "../backup/site.ts";
import { connectKafka, open, snapshotOf } from "./opened.ts";

setDefaultTimeout(120_000);

test("an archive and a data directory serve data objects, the WAL and payloads, and stay unchanged", async () => {
  await using site = await makeFilledSite("large");
  const directory = site.newPath();
  await site.run(async (node) => {
    await node.write("/s", "two");
    expect(await site.backUp("--keep", "1")).toStartWith("0 ");
    expect(await pico("backup", "--data-dir", site.data, "--to", directory)).toStartWith("0 ");
    await node.write("/s", "too late");
  });
  for (const place of [site.archive, directory]) {
    const before = snapshotOf(place);
    await using opened = await open(place);
    expect(opened.warnings).toEqual([]);
    expect(await opened.bodies("/s")).toEqual(["one", "two"]);
    const [{ payload }] = await (await opened.request("/p?seq=0")).json();
    expect(await (await opened.request(payload.url)).text()).toBe("large");
    await opened.close();
    expect(snapshotOf(place)).toEqual(before);
  }
  expect(await open(directory, { atMs: Date.now() }).catch(messageOf)).toContain("has no generations; leave out --at");
});

test("a time selects a generation, and a read names the cause once a later backup has deleted that", async () => {
  await using site = await makeFilledSite();
  expect(await site.backUp("--keep", "2")).toStartWith("0 ");
  const firstObject = onlyFile(site.archive, "**/data/**/*");
  await site.run((node) => node.delete("/s"));
  expect(await site.backUp()).toStartWith("0 ");
  const [newest = "", oldest = ""] = await site.times();
  const atMs = Date.parse(oldest);
  expect(await open(site.archive, { atMs: atMs - 1 }).catch(messageOf)).toContain(`the oldest is that of ${oldest}`);

  await using later = await open(site.archive);
  expect(later.atMs).toBe(Date.parse(newest));
  expect((await later.request("/s")).status).toBe(404);
  await using earlier = await open(site.archive, { atMs });
  expect(earlier.atMs).toBe(atMs);

  fs.renameSync(firstObject, `${firstObject}-away`);
  expect(await earlier.bodies("/s").catch(messageOf)).toMatch(
    new RegExp(`^500 .* no longer has .*, which the backup of ${oldest} needs; a later backup may have deleted this generation`),
  );
  fs.renameSync(`${firstObject}-away`, firstObject);
  expect(await earlier.bodies("/s")).toEqual(["one"]);
});

test("a backup that lacks objects opens with a warning for each, and serves the rest", async () => {
  await using site = await makeFilledSite();
  await site.run(async (node) => {
    await node.create("/new");
    await node.write("/new", "only in the WAL");
    fs.rmSync(onlyFile(site.data, "objects/*/data/**/*"));
    expect(await site.backUp("--keep", "1", "--force")).toStartWith("0 ");
  });
  for (const path of filesIn(site.archive, "**/payloads/**/*")) fs.rmSync(path);

  await using opened = await open(site.archive);
  expect(opened.warnings).toEqual([
    expect.stringMatching(/^data is missing from this backup: .*data object/),
    expect.stringMatching(/^data is missing from this backup: .*payload/),
  ]);
  expect(await opened.bodies("/new")).toEqual(["only in the WAL"]);
  expect(await opened.bodies("/s").catch(messageOf)).toMatch(/^500 .*missing/);
});

test("records that retention or expiry was about to remove stay readable", async () => {
  await using site = await makeSite();
  await using node = await FileNode.start(site.data, { isRetentionPaused: true });
  await node.create("/retained", { "pico-retention-ms": "1000" });
  await node.create("/expiring", { "pico-ttl": "1" });
  for (const name of ["/retained", "/expiring"]) await node.write(name, "old");
  await Bun.sleep(1100);
  expect(await site.backUp("--keep", "1")).toStartWith("0 ");

  await using opened = await open(site.archive);
  for (const waitMs of [0, 2000]) {
    await Bun.sleep(waitMs);
    expect([await opened.bodies("/retained"), await opened.bodies("/expiring")]).toEqual([["old"], ["old"]]);
  }
});

test("one node serves the streams of all nodes, although those had no slots", async () => {
  await using site = await makeSite();
  {
    await using first = await FileNode.start(site.data, { slots: 0 });
    await using second = await FileNode.start(site.data, { slots: 0, nodeId: 2, wal: setupIn(site.newPath(), "picomq").wal });
    for (const [name, node] of Object.entries({ first, second })) {
      await node.create(`/${name}`);
      await node.write(`/${name}`, name);
    }
  }
  expect(await site.backUp("--keep", "1")).toStartWith("0 ");

  await using opened = await open(site.archive);
  using reader = await connectKafka(opened);
  expect(await opened.bodies("/first")).toEqual(["first"]);
  expect((await fetchFrom(reader, { topic: "second", offset: 0 })).values).toEqual(["second"]);
});

test("a transaction that was open is aborted before the first read, with its offsets", async () => {
  await using site = await makeSite();
  await using node = await startKafkaNode(setupIn(site.data, "picomq"));
  using client = await node.connect();
  await createStream(node, TOPIC);
  const producer = new RawProducer(client, 2);
  expect([await producer.init(900_000), await producer.send("committed"), await producer.end("commit")]).toEqual(["NONE", "NONE", "NONE"]);
  expect([await producer.send("open"), await producer.sendOffset(1)]).toEqual(["NONE", "NONE"]);
  await produce(client, TOPIC, ["behind it"]);
  expect(await site.backUp("--keep", "1")).toStartWith("0 ");

  await using opened = await open(site.archive);
  expect(await opened.bodies(`/${TOPIC}`)).toEqual(["committed", "behind it"]);
  using reader = await connectKafka(opened);
  expect((await fetchFrom(reader, { topic: TOPIC, offset: 0 }, { isolationLevel: 1 })).values).toEqual(["committed", "behind it"]);
  expect(await fetchOffset(reader, true)).toBe(-1);
  expect(await producer.end("commit")).toBe("NONE");
});
