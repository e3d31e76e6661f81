/** Crosses each way to make a copy with what the copy can reach outside its own locations. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { formatRegistration } from "../../../../../src/domain/identity/registration.ts";
import { lastRestore } from "../../../../../src/metadata/state/restores.ts";
import { setupIn } from "../../../../../src/node/ops/backup/core/setup.ts";
import { MemoryNode } from "../../../../support/memory-node.ts";
import { noted } from "../../../../support/noted-log.ts";
import { FileNode, filesIn, makeFilledSite, makeSite, pico } from "../../backup/site.ts";
import { Application } from "./application.ts";
import { World } from "./world.ts";

setDefaultTimeout(300_000);

const ARCHIVE = "s3://archive";

/** Gives the cluster's nodes a log, webhooks and an outbox, and notes which of the last two they use. */
function watch(cluster) {
  const touched = new Set();
  const { log, lines } = noted();
  const touch = (name) => async () => {
    touched.add(name);
    throw new Error(`the ${name} is down`);
  };
  const database = new Proxy({ description: "outbox", close: async () => {} }, { get: (own, member) => own[member] ?? touch("outbox") });
  cluster.deps = {
    log,
    webhooks: { findProblem: async () => null, post: touch("webhook") },
    outbox: { database, settings: { pollMs: 1000, allowedPrefixes: ["/"] }, requestBytesMax: 1_000_000 },
  };
  return { touched, countInLog: (text) => lines.filter((line) => JSON.stringify(line).includes(text)).length };
}

async function backUpOriginal(world) {
  const original = new Application(world.cluster("original"));
  watch(original.cluster);
  const node = await original.cluster.start();
  await original.createStream(node, "/s");
  await world.request(() => node.files.configure("/s", { format: "jsonl" }));
  const delivery = { type: "webhook", url: "http://127.0.0.1/hook" };
  const config = { root: "", id: "hook", delivery, pattern: null, streams: ["/s"], leaseTtlMs: 60_000, description: null };
  await world.request(() => node.subscriptions.create(config, null));
  expect(await world.pico("backup", ...original.cluster.flags, "--to", ARCHIVE)).toStartWith("0 ");
  await original.cluster.close();
  return original.cluster;
}

test.each([
  { words: [], touches: ["outbox", "webhook"], note: "use pico restore --rehearsal instead", logCount: 1 },
  { words: ["--rehearsal"], touches: [], note: "this copy is a rehearsal", logCount: 2 },
])("two nodes of a restore with $words touch $touches, and say so", async ({ words, touches, note, logCount }) => {
  await using world = await World.create();
  await backUpOriginal(world);
  const copy = world.cluster("copy");
  const { touched, countInLog } = watch(copy);
  expect(await world.pico("restore", ...copy.flags, "--from", ARCHIVE, ...words)).toContain(note);
  for (const nodeId of [1, 2]) await copy.start(nodeId);
  await new Application(copy).appendTo("/s", "new");
  await world.clock.advance(20_000);
  expect([[...touched].sort(), countInLog(note)]).toEqual([touches, logCount]);
});

test("no flag or command lets a rehearsal take the store, the files or the archive of its original", async () => {
  await using world = await World.create();
  const original = await backUpOriginal(world);
  const { files, storage } = original.locations;
  const copy = world.cluster("copy", { files });
  expect(await world.pico("restore", ...copy.flags, "--rehearsal")).toMatch(/^2 .*--rehearsal needs --from/);
  expect(await world.pico("restore", ...copy.flags, "--from", ARCHIVE, "--rehearsal", "--force")).toStartWith("0 ");
  const misplaced = world.cluster("copy", { storage });
  expect(await misplaced.start(1, { acceptsMissing: true }).catch(String)).toContain("A rehearsal cannot pass this");
  await misplaced.close();

  const node = await copy.start();
  const application = new Application(copy);
  await application.appendTo("/s", "new");
  expect(await world.request(() => node.files.claimRoot()).catch(String)).toContain("Start it without --files");
  expect(await application.flush("/s").catch(String)).toContain("Start it without --files");
  expect(await original.files.keys()).toEqual([]);

  const archived = await world.bucket(ARCHIVE).keys();
  expect(await world.pico("backup", ...copy.flags, "--to", ARCHIVE, "--force")).toMatch(/^1 .*is not its own archive/);
  expect(await world.bucket(ARCHIVE).keys()).toEqual(archived);
  for (let night = 0; night < 2; night++) expect(await world.pico("backup", ...copy.flags, "--to", "s3://own")).toStartWith("0 ");
});

test("the mark of a rehearsal keeps its stored form, and keeps out the releases that would ignore it", async () => {
  await using world = await World.create();
  await backUpOriginal(world);
  const copy = world.cluster("copy");
  await world.pico("restore", ...copy.flags, "--from", ARCHIVE, "--rehearsal");
  const { view } = (await copy.open(1)).metadata;
  expect(view.listStreams("rehearsal", null, 9)).toMatchObject([{ name: `rehearsal ${formatRegistration(lastRestore(view).name)}` }]);
  expect(view.commandVersion).toBeGreaterThanOrEqual(13);
});

test("a data directory can be rehearsed, a backup of that is a rehearsal too, and a restore of that is not", async () => {
  await using site = await makeFilledSite();
  const startsAsRehearsal = async (directory) => {
    const { log, lines } = noted();
    await using _node = await MemoryNode.start(setupIn(directory, "picomq"), log);
    return JSON.stringify(lines).includes("this copy is a rehearsal");
  };
  const [rehearsal, backup, recovery] = Array.from({ length: 3 }, site.newPath);
  await site.backUp();
  await site.restore(rehearsal, "--rehearsal");
  expect(await startsAsRehearsal(rehearsal)).toBe(true);
  await pico("backup", "--data-dir", rehearsal, "--to", backup);
  expect(await startsAsRehearsal(backup)).toBe(true);
  expect(await pico("restore", "--from", rehearsal, "--data-dir", recovery)).toStartWith("0 ");
  expect(await startsAsRehearsal(recovery)).toBe(false);
});

test("pico outbox status and pico doctor name the rehearsal", async () => {
  await using site = await makeFilledSite();
  const rehearsal = site.newPath();
  await site.backUp();
  await site.restore(rehearsal, "--rehearsal");
  expect(await pico("doctor", "--data-dir", rehearsal)).toContain("this copy is a rehearsal");
  await using node = await MemoryNode.start(setupIn(rehearsal, "picomq"));
  expect(await pico("outbox", "status", "--admin-endpoint", node.admin)).toMatch(/^1 .*is a rehearsal/);
});

test("a rehearsal restores its tables into its own store despite --files, and goes on exporting there", async () => {
  await using site = await makeSite();
  await site.run((node) => node.makeTable("/t"));
  await site.backUp("--keep", "1");
  const root = `${site.data}/files`;
  const before = filesIn(root, "**");
  const rehearsal = site.newPath();
  expect(await site.restore(rehearsal, "--rehearsal", "--files", root)).toStartWith("0 ");
  await using node = await FileNode.start(rehearsal);
  await node.write("/t", "third row");
  await node.flush("/t");
  expect([filesIn(root, "**"), filesIn(rehearsal, "**/*.parquet").length]).toEqual([before, 2]);
});

test("a rehearsal with the original's --files does not serve the original's tables", async () => {
  await using site = await makeSite();
  await site.run((node) => node.makeTable("/t"));
  await site.backUp("--keep", "1");
  const rehearsal = site.newPath();
  const report = await site.restore(rehearsal, "--rehearsal");
  await using node = await FileNode.start(rehearsal, { files: { kind: "file", directory: `${site.data}/files` } });
  const response = await fetch(`${node.url}/_sys/iceberg/v1/namespaces/default/tables/t`);
  expect(await response.text()).toContain("Start it without --files");
  expect(report).toContain("pico queue unschedule");
});

test("a recovery says that plain files from after the backup are in the way, even if there were none before it", async () => {
  await using world = await World.create();
  await backUpOriginal(world);
  expect(await world.pico("restore", ...world.cluster("copy").flags, "--from", ARCHIVE)).toContain("move away the files");
});
