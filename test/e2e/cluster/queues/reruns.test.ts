/** Reruns on real nodes: across a kill -9, from parked steps, and across a backup and a restore. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { join } from "node:path";
import { PermanentError, PicoClient } from "../../../../src/client/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { runPico, startServer, THIS_CHECKOUT, WAIT_MS_MAX } from "../../compatibility/checkout.ts";
import { forceParking } from "../../compatibility/features/parked-records.ts";
import { PostgresCluster } from "../postgres-cluster.ts";

setDefaultTimeout(300_000);

const JOB_COUNT = 60;
const ANY_PORTS = ["--listen", "--ds-listen", "--admin-listen"].flatMap((flag) => [flag, "127.0.0.1:0"]);
const UNTIL_EMPTY = { untilEmpty: true, concurrency: JOB_COUNT, onError: () => {} };

/** Sends jobs that die after their two steps, and returns their references. */
async function makeDeadJobs(queue, count: number): Promise<string[]> {
  const refs = await Promise.all(Array.from({ length: count }, (_, index) => queue.send(index, { output: true })));
  await queue.work(async (message) => {
    await message.step("fetch", () => "old");
    await message.step("parse", () => "old");
    throw new PermanentError("the parser is broken");
  }, UNTIL_EMPTY);
  await eventually("the letters are stored", async () => (await Array.fromAsync(queue.deadLetters())).length === count, WAIT_MS_MAX);
  return refs;
}

/** Runs what is ready, and returns the references of those jobs. */
async function runFixedWorker(queue): Promise<string[]> {
  const ran: string[] = [];
  await queue.work(async (message) => {
    ran.push(message.ref);
    return [await message.step("fetch", () => "new"), await message.step("parse", () => "new")];
  }, UNTIL_EMPTY);
  return ran.sort();
}

function startCluster(metadata: string, folder: string): Promise<PostgresCluster> {
  return PostgresCluster.start({ metadata, storage: `1@file://${folder}`, size: 2, flagsOf: () => ["--wal", "meta?allowUnsafe=true"] });
}

describeOnPostgres("on two nodes", (server) => {
  test("a kill -9 during many reruns leaves each job dead or replaced once", async () => {
    await using folder = await makeTemporaryFolder();
    await using cluster = await startCluster(server().url(await server().makeDatabase()), folder.path);
    const [first, second] = cluster.portsFrom(1).map((port) => `http://127.0.0.1:${port}`);
    await new PicoClient({ url: second }).stream("/imports").create();
    const queue = new PicoClient({ url: first }).queue("imports");
    await queue.create();
    expect(await queue.describe()).toMatchObject({ nodeId: 1 });
    const refs = await makeDeadJobs(queue, JOB_COUNT);

    // Unlike the client, this does not repeat a request. The pauses spread the reruns over their stages.
    const reruns = refs.map(async (ref, index) => {
      await Bun.sleep(index);
      const response = await fetch(`${first}/_sys/queues/imports/messages/${ref}/rerun`, { method: "POST", body: '{"from": "parse"}' });
      if (!response.ok) throw new Error(await response.text());
      return (await response.json()).ref;
    });
    const settled = Promise.allSettled(reruns);
    await Promise.any(reruns);
    await cluster.node(1).process.kill();
    const responses = await settled;
    await cluster.spawn(1).ready();

    const ran = await runFixedWorker(queue);
    const statuses = await Promise.all(refs.map((ref) => queue.job(ref).describe()));
    expect(ran).toEqual(statuses.flatMap(({ state, duplicateOf }) => (state === "dead" ? [] : [duplicateOf])).sort());
    for (const [index, { status, value }] of responses.entries())
      if (status === "fulfilled") expect(statuses[index].duplicateOf).toBe(value);

    const dead = refs.filter((_ref, index) => statuses[index].state === "dead");
    const rest = await Promise.all(dead.map((ref) => queue.job(ref).rerun({ from: "parse" })));
    expect(await runFixedWorker(queue)).toEqual(rest.sort());
    expect(await Promise.all(refs.map((ref) => queue.job(ref).result()))).toEqual(refs.map(() => ["old", "new"]));
    expect(await queue.describe()).toMatchObject({ ready: 0, dead: 0, succeeded: JOB_COUNT });
  });

  test("a parent on one node gets the results of a redriven and an edited child on the other", async () => {
    await using folder = await makeTemporaryFolder();
    await using cluster = await startCluster(server().url(await server().makeDatabase()), folder.path);
    const [first, second] = cluster.portsFrom(1).map((port) => new PicoClient({ url: `http://127.0.0.1:${port}` }));
    const parents = first.queue("imports");
    const children = second.queue("rows");
    await Promise.all([parents.create(), children.create()]);
    expect([await parents.describe(), await children.describe()]).toMatchObject([{ nodeId: 1 }, { nodeId: 2 }]);

    const validRows = ["good", "corrected"];
    const runParent = async (message) => {
      const ends = await message.callEach("rows", first.queue("rows"), [
        { value: "good" },
        { value: "unsupported" },
        { value: "mistyped" },
      ]);
      if (ends.some(({ status }) => status === "rejected")) throw new PermanentError("a row has failed");
      return ends.map(({ value }) => value);
    };
    const imported: string[] = [];
    const runChild = (message) => {
      if (!validRows.includes(message.json())) throw new PermanentError("the row is invalid");
      imported.push(message.json());
      return message.json();
    };
    const stopping = new AbortController();
    const options = { signal: stopping.signal, onError: () => {} };
    const working = Promise.all([parents.work(runParent, options), children.work(runChild, options)]);
    try {
      const parent = parents.job(await parents.send("import", { output: true }));
      await expect(parent.result()).rejects.toMatchObject({ reason: "dead" });
      const call = (await parent.steps({ calls: true })).find(({ type, name }) => type === "call" && name === "rows");
      await children.job(call.value.refs[2]).rerun({ value: "corrected" });
      validRows.push("unsupported");
      expect(await parent.redrive()).toEqual({ redriven: 2, skipped: [] });
      expect(await parent.result()).toEqual(["good", "unsupported", "corrected"]);
      expect(imported.sort()).toEqual(["corrected", "good", "unsupported"]);
    } finally {
      stopping.abort();
      await working;
    }
  });
});

test("a rerun copies parked steps, and a restored backup has both the rerun and a job that can still be rerun", async () => {
  await using folder = await makeTemporaryFolder();
  const [original, backup, restored] = ["original", "backup", "restored"].map((name) => join(folder.path, name));
  await using node = await startServer(THIS_CHECKOUT, ["--data-dir", original, ...ANY_PORTS]);
  const queue = new PicoClient({ url: node.pico }).queue("imports");
  await queue.create();
  const [early, late] = await makeDeadJobs(queue, 2);
  await forceParking(node, `${node.pico}/_sys/queues/imports`);
  const replacement = await queue.job(early).rerun({ from: "parse" });
  expect(await runPico(THIS_CHECKOUT, ["backup", "--data-dir", original, "--to", backup])).toMatchObject({ exitCode: 0 });
  await queue.job(late).rerun({ from: "fetch" });
  await node.stop("SIGKILL");

  expect(await runPico(THIS_CHECKOUT, ["restore", "--from", backup, "--data-dir", restored])).toMatchObject({ exitCode: 0 });
  await using restoredNode = await startServer(THIS_CHECKOUT, ["--data-dir", restored, ...ANY_PORTS]);
  const restoredQueue = new PicoClient({ url: restoredNode.pico }).queue("imports");
  expect(await runFixedWorker(restoredQueue)).toEqual([replacement]);
  const lateReplacement = await restoredQueue.job(late).rerun({ from: "parse" });
  expect(await runFixedWorker(restoredQueue)).toEqual([lateReplacement]);
  for (const ref of [early, late]) expect(await restoredQueue.job(ref).result()).toEqual(["old", "new"]);
});
