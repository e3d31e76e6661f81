/**
 * What a node keeps after many transactions. It runs in this process with its default settings, on a disk, and is called without
 * sockets. Each transaction writes one record to one of four streams, and every second one aborts. Half of the producers keep their
 * transactional ids, and the others take a new one for each transaction. At the end, the node crashes and starts again.
 *
 *   bun bench/kafka/transaction-state.ts [--transactions 1000000]
 */
import { heapSize } from "bun:jsc";
import { parseArgs } from "node:util";
import { FlagValues } from "../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../src/cli/server/serve-settings.ts";
import { PAGE_BYTES_MAX, TRANSACTION_TIMEOUT_MS_MAX } from "../../src/domain/limits.ts";
import { ABORTED_PAGES_PREFIX } from "../../src/engine/read/aborted-pages.ts";
import { encodeTailState } from "../../src/engine/records/tail-state-format.ts";
import { ByteWriter } from "../../src/lib/bytes.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { isPicoError } from "../../src/lib/errors.ts";
import { systemRandom } from "../../src/lib/random.ts";
import { KIB, MIB } from "../../src/lib/units.ts";
import { openBackends } from "../../src/node/backends/open.ts";
import { NodeCore } from "../../src/node/core/node-core.ts";
import { coreSettings } from "../../src/node/core-settings.ts";
import type { ReadPage } from "../../src/services/streams/stream-service.ts";
import { STATE_STREAM } from "../../src/services/streams/stream-service.ts";
import { COORDINATOR_STREAMS, coordinatorStreamOf } from "../../src/services/transactions/coordinator-table.ts";
import type { ProducerRequest } from "../../src/services/transactions/rules.ts";
import { NO_ADDRESSES } from "../../test/support/core-settings.ts";
import { silentLog } from "../../test/support/silent-log.ts";
import { makeTemporaryFolder } from "../../test/support/temporary-folder.ts";
import { sum } from "../lib/statistics.ts";

const STREAMS = ["/a", "/b", "/c", "/d"];
/** Many producers share each write of the WAL, which makes the run cheap. */
const PRODUCERS = 500;
const REPORTS = 10;
const COMMITTED = Uint8Array.of(1);
const ABORTED = Uint8Array.of(0);
const APPEND = { close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };

const { values } = parseArgs({
  options: { transactions: { type: "string", default: "1000000" } },
});
const total = Number(values.transactions);
if (!(total > 0 && total % (2 * STREAMS.length * REPORTS) === 0))
  throw new Error(`invalid --transactions ${values.transactions}: expected a multiple of 80`);

await using folder = await makeTemporaryFolder();
let node = await startNode();
for (const name of STREAMS) await node.core.streams.create({ ...STATE_STREAM, contentType: "application/octet-stream", name, records: [] });
const producers: (ProducerRequest | undefined)[] = [];
let begun = 0;
console.log("| transactions | ids | heap; caches, MiB | largest tail state, KiB | coordinators' streams, MiB | pages of aborted offsets |");
console.log("| --- | --- | --- | --- | --- | --- |");
for (let report = 1; report <= REPORTS; report++) {
  const work = async (_: unknown, slot: number) => {
    while (begun < (total * report) / REPORTS) await transact(slot, begun++);
  };
  await Promise.all(Array.from({ length: PRODUCERS }, work));
  while (node.core.transactions.stats.openCount > 0) await Bun.sleep(10);
  const cells = await describeState(node.core);
  console.log(`| ${[begun, ...cells].join(" | ")} |`);
}
console.log(`\nAfter a crash, all coordinators and streams were loaded in ${await restart()} s.`);
await checkRecords();
const { user, system } = process.cpuUsage();
console.log(`Every committed record was read, and no other. CPU time: ${((user + system) / 1e6).toFixed(0)} s.`);
await node.kill();

async function startNode() {
  const settings = readServeSettings(new FlagValues(new Map(), {}), folder.path);
  const backends = await openBackends(settings, silentLog, new AbortController().signal);
  const deps = { ...backends, clock: systemClock, random: systemRandom, log: silentLog, settings: coreSettings(settings) };
  const core = await NodeCore.open(deps);
  await core.start(NO_ADDRESSES);
  const kill = () => {
    core.abandon();
    return backends.close();
  };
  return { core, kill };
}

async function transact(slot: number, index: number): Promise<void> {
  const { transactions, streams } = node.core;
  const id = slot % 2 === 0 ? `steady-${slot}` : `new-${index}`;
  const coordinator = await retry(() => transactions.create(coordinatorStreamOf(id)));
  const known = producers[slot];
  const producer =
    known?.id === id ? known : { id, ...(await coordinator.init({ id, timeoutMs: TRANSACTION_TIMEOUT_MS_MAX, producer: null }, {})) };
  const isCommit = Math.floor(index / STREAMS.length) % 2 === 0;
  const stamp = { producerId: BigInt(producer.producerId), producerEpoch: producer.epoch, baseSequence: 0, recordCount: 1 };
  const enlist = (streamId: number) => transactions.enlist({ ...producer, streamIds: [streamId], groups: [], adds: true });
  const kafka = { stamp, ifUnknown: "accept", transaction: { transactionalId: id, enlist } } as const;
  const records = [{ key: null, headers: [], body: isCommit ? COMMITTED : ABORTED }];
  await retry(async () => (await streams.submit({ ...APPEND, name: STREAMS[index % STREAMS.length] ?? "", records, kafka })).result);
  producers[slot] = { ...producer, ...(await coordinator.endTransaction({ ...producer, isCommit, raisesEpoch: true }, {})) };
}

async function retry<Result>(request: () => Promise<Result>): Promise<Result> {
  for (; ; await Bun.sleep(100)) {
    try {
      return await request();
    } catch (error) {
      if (!isPicoError(error, "unavailable")) throw error;
    }
  }
}

async function describeState({ blockCache, engine, metadata, streams, transactions }: NodeCore): Promise<(string | number)[]> {
  await engine.uploadNow();
  const tailBytes: number[] = [];
  for (const name of STREAMS) {
    const state = await engine.committedTailState((await streams.head(name)).streamId);
    const out = new ByteWriter(KIB);
    if (state !== null) encodeTailState(out, state);
    tailBytes.push(out.written().length);
  }
  const coordinatorBytes: number[] = [];
  for (const name of COORDINATOR_STREAMS) for await (const { sizeBytes } of pagesOf(name)) coordinatorBytes.push(sizeBytes);
  Bun.gc(true);
  const cachedBytes = streams.cachedBytes + blockCache.bytes;
  return [
    transactions.stats.idCount,
    `${Math.round(heapSize() / MIB)}; ${Math.round(cachedBytes / MIB)}`,
    Math.round(Math.max(...tailBytes) / KIB),
    (sum(coordinatorBytes) / MIB).toFixed(1),
    metadata.view.listStreams(ABORTED_PAGES_PREFIX, null, total).length,
  ];
}

/** Returns the seconds from a crash until all coordinators and streams are loaded. */
async function restart(): Promise<string> {
  const { idCount } = node.core.transactions.stats;
  await node.kill();
  const startMs = performance.now();
  node = await startNode();
  const { transactions, streams } = node.core;
  await Promise.all([
    ...COORDINATOR_STREAMS.map((name) => retry(() => transactions.find(name))),
    ...STREAMS.map((name) => streams.head(name)),
  ]);
  if (transactions.stats.idCount !== idCount) throw new Error(`${transactions.stats.idCount} of ${idCount} ids were loaded`);
  return ((performance.now() - startMs) / 1000).toFixed(1);
}

async function* pagesOf(name: string): AsyncIterable<ReadPage> {
  if (node.core.metadata.view.streamByName(name) === null) return;
  for (let page: ReadPage | null = null; page?.isUpToDate !== true; ) {
    page = await node.core.streams.read({ name, from: page?.next ?? "start", recordsMax: 0, bytesMax: PAGE_BYTES_MAX });
    yield page;
  }
}

async function checkRecords(): Promise<void> {
  let count = 0;
  for (const name of STREAMS) {
    for await (const { slices } of pagesOf(name)) {
      for (const { offset, body } of slices.flatMap(({ batch, from, to }) => [...batch.records(from).take(to - from)])) {
        if (body?.[0] !== COMMITTED[0]) throw new Error(`the aborted record ${offset} of ${name} was read`);
        count += 1;
      }
    }
  }
  if (count !== total / 2) throw new Error(`${count} of ${total / 2} committed records were read`);
}
