/**
 * The metadata benchmark: with very many streams, the cost of a snapshot after a few commands, and the time that a node
 * takes to join.
 *
 *   npm run bench -- metadata [--streams 1000000] [--rounds 5] [--on sqlite,postgres]
 *
 * One node's metadata log creates the streams, 256 commands per log row, and its background loops write the snapshots. Each
 * round then proposes 1,024 trims, creates and deletes, and waits for the snapshot. Finally, a separate process loads the whole
 * state. Postgres is the real server that the tests use.
 */
import { chmodSync } from "node:fs";
import { loadavg } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { startPostgres } from "../scripts/postgres.ts";
import { STREAM_IDS_PER_RESERVATION } from "../src/domain/limits.ts";
import type { SqlStore } from "../src/io/sql/sql-store.ts";
import type { Command } from "../src/metadata/commands/command.ts";
import { SNAPSHOT_EVERY_COMMANDS, Snapshotter } from "../src/metadata/log/snapshotter.ts";
import type { MetadataLog } from "../src/metadata/metadata-log.ts";
import { eventually } from "../test/support/eventually.ts";
import { LoopStalls, type Stall } from "./lib/loop-stalls.ts";
import { describeMachine } from "./lib/machine.ts";
import { type DatabaseLocation, openMetadata } from "./lib/metadata-database.ts";
import type { JoinStats } from "./lib/metadata-join.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory } from "./lib/server-process.ts";
import { median } from "./lib/statistics.ts";

const NODE = { nodeId: 1, nodeEpoch: 1 };
/** Below the limit on queued proposals. */
const CONCURRENT_PROPOSALS = 10_000;
const SNAPSHOT_MS_MAX = 120_000;
const POLL_MS = 5;
/** The distance between the ids of consecutively trimmed streams. A prime. */
const STRIDE = 7919;
const COMMANDS_PER_CREATE = 8;
/** The target for the longest stall during a snapshot. */
const STALL_MS_MAX = 20;

const { values } = parseArgs({
  options: {
    streams: { type: "string", default: "1000000" },
    rounds: { type: "string", default: "5" },
    on: { type: "string", default: "sqlite,postgres" },
  },
});
const streams = Number(values.streams);
const rounds = Number(values.rounds);

for (const line of describeMachine()) console.log(line);
for (const database of values.on.split(",")) {
  const rows = await measure(database);
  console.log(`\n${streams} streams on ${database}, load average ${formatLoadAverage()}\n\n${renderTable(rows)}`);
}

async function measure(database: string): Promise<string[][]> {
  const directory = makeTempDirectory();
  try {
    if (database === "sqlite") return await measureAt(join(directory, "metadata.db"));
    if (database !== "postgres") throw new Error(`--on sqlite,postgres: unknown database ${database}`);
    chmodSync(directory, 0o755);
    const server = await startPostgres();
    try {
      return await measureAt(`postgres:${server.port}`);
    } finally {
      await server.stop();
    }
  } finally {
    removeDirectory(directory);
  }
}

async function measureAt(location: DatabaseLocation): Promise<string[][]> {
  const rows: string[][] = [["what", "result"]];
  const note = (what: string, result: string) => {
    rows.push([what, result]);
    console.error(`${what}: ${result}`);
  };
  const { log, store } = await openMetadata(location);
  const stalls = new LoopStalls();
  try {
    await begin(log);
    const startedMs = performance.now();
    await proposeAll(log, streams, createCommand);
    const seconds = (performance.now() - startedMs) / 1000;
    note("streams created", `${Math.round(streams / seconds)} /s`);
    note("longest stall meanwhile", formatStall(stalls.take()));
    await storeAll(log, stalls);
    await measureSnapshots(log, store, stalls, note);
  } finally {
    stalls.stop();
    await log.stop();
    await store.close();
  }
  const { index, rowSum } = log.stateHash();
  await measureJoin(location, `${index} ${rowSum.toString(16)}`, note);
  return rows;
}

async function begin(log: MetadataLog): Promise<void> {
  const outcome = await log.register(
    {
      type: "register",
      node: NODE,
      addresses: { pico: "http://127.0.0.1:1", durableStreams: null, admin: null },
      wal: { kind: "object", description: "none" },
      slots: 1,
      failoverTimeoutMs: 60_000,
      commandVersion: 1,
      replaces: null,
    },
    null,
  );
  if (!outcome.applied) throw new Error(`the node was not registered: ${outcome.code}`);
  log.start({ load: () => ({ isServing: true, takesStreams: true, openStreams: 0, backlogBytes: 0, durableNumber: 0 }) });
  const ids = streams + ((rounds + 1) * SNAPSHOT_EVERY_COMMANDS) / COMMANDS_PER_CREATE;
  // The first block came with the registration.
  for (let reserved = STREAM_IDS_PER_RESERVATION; reserved <= ids; reserved += STREAM_IDS_PER_RESERVATION) {
    await log.propose({ type: "reserve_ids" }).outcome;
  }
}

function createCommand(at: number): Command {
  const settings = { contentType: "application/json", ttlSeconds: null, expiresAtMs: null };
  return { type: "create_stream", streamId: at + 1, name: nameOf(at), settings, isClosed: false, fork: null };
}

/** Returns names of about 30 characters that share prefixes and are not in sorted order. */
function nameOf(at: number): string {
  return `tenants/${at % 997}/devices/${((at * 2_654_435_761) % 2 ** 32).toString(16)}/${at}`;
}

async function proposeAll(log: MetadataLog, count: number, commandOf: (at: number) => Command): Promise<void> {
  for (let from = 0; from < count; from += CONCURRENT_PROPOSALS) {
    const length = Math.min(CONCURRENT_PROPOSALS, count - from);
    const outcomes = await Promise.all(Array.from({ length }, (_, at) => log.propose(commandOf(from + at)).outcome));
    for (const outcome of outcomes) if (!outcome.applied) throw new Error(`a command was rejected: ${outcome.code}`);
  }
}

async function measureSnapshots(
  log: MetadataLog,
  store: SqlStore,
  stalls: LoopStalls,
  note: (what: string, result: string) => void,
): Promise<void> {
  const write = store.writeSnapshot.bind(store);
  const sizes: number[] = [];
  store.writeSnapshot = (snapshot) => {
    sizes.push(snapshot.upserts.length + snapshot.deletes.length);
    return write(snapshot);
  };
  const bytes: number[] = [];
  const durations: number[] = [];
  using phases = watchPhases(stalls);
  for (let round = 1; round <= rounds; round++) {
    stalls.take();
    await proposeAll(log, SNAPSHOT_EVERY_COMMANDS, (at) => commandOfRound(round, at));
    await eventually("the snapshot is written", () => isStored(log), SNAPSHOT_MS_MAX, POLL_MS);
    const { lastBytes, lastDurationMs } = log.snapshotStats;
    bytes.push(lastBytes);
    durations.push(lastDurationMs);
  }
  note(`rows in a snapshot after ${SNAPSHOT_EVERY_COMMANDS} commands`, `${median(sizes)}`);
  note("its bytes", `${median(bytes)}`);
  note("its time", `${median(durations).toFixed(0)} ms, at most ${Math.max(...durations).toFixed(0)} ms`);
  noteStalls("during the snapshot", phases.snapshots, note);
  noteStalls("by the commands before it", phases.commands, note);
}

/** Most commands trim a stream anywhere in the state; the others create a stream, or delete the one just created. */
function commandOfRound(round: number, at: number): Command {
  const number = round * SNAPSHOT_EVERY_COMMANDS + at;
  const added = streams + Math.floor(number / COMMANDS_PER_CREATE);
  if (number % COMMANDS_PER_CREATE === 0) return createCommand(added);
  if (number % COMMANDS_PER_CREATE === 1) return { type: "delete_stream", streamId: added + 1 };
  return { type: "trim_stream", streamId: 1 + ((number * STRIDE) % streams), startOffset: round };
}

/** Records the longest stall during each snapshot, whatever its cause, and the longest between the previous `take` and the snapshot. */
function watchPhases(stalls: LoopStalls): Disposable & Readonly<Record<"commands" | "snapshots", readonly Stall[]>> {
  const commands: Stall[] = [];
  const snapshots: Stall[] = [];
  const { write } = Snapshotter.prototype;
  Snapshotter.prototype.write = function () {
    commands.push(stalls.take());
    return write.call(this).finally(() => snapshots.push(stalls.take()));
  };
  return { commands, snapshots, [Symbol.dispose]: () => Object.assign(Snapshotter.prototype, { write }) };
}

function noteStalls(when: string, longest: readonly Stall[], note: (what: string, result: string) => void): void {
  const [clockMs, threadMs] = [longest.map((stall) => stall.clockMs), longest.map((stall) => stall.threadMs)];
  // A garbage collection hits only a few rounds, and determines the worst case.
  note(`longest stall ${when}, median round`, formatStall({ clockMs: median(clockMs), threadMs: median(threadMs) }));
  note("the same, worst round", formatStall({ clockMs: Math.max(...clockMs), threadMs: Math.max(...threadMs) }));
  note(`rounds above ${STALL_MS_MAX} ms`, `${clockMs.filter((ms) => ms > STALL_MS_MAX).length} of ${longest.length}`);
}

async function measureJoin(location: DatabaseLocation, hash: string, note: (what: string, result: string) => void): Promise<void> {
  const joins: JoinStats[] = [];
  for (let round = 0; round < Math.min(rounds, 3); round++) {
    const child = Bun.spawn([process.execPath, join(import.meta.dir, "lib/metadata-join.ts"), location], {
      env: process.env,
      stdio: ["ignore", "pipe", "inherit"],
    });
    const output = await child.stdout.text();
    if ((await child.exited) !== 0) throw new Error("the joining node failed");
    const stats = JSON.parse(output) as JoinStats;
    if (stats.streamCount !== streams || stats.hash !== hash)
      throw new Error(`the joining node has a different state: ${output}, expected hash ${hash}`);
    joins.push(stats);
  }
  const medianOf = (what: (join: JoinStats) => number) => median(joins.map(what));
  note(
    "a node joins in",
    `${medianOf((join) => join.seconds).toFixed(1)} s, ${medianOf((join) => join.cpuSeconds).toFixed(1)} s of CPU time`,
  );
  note(
    "its memory at peak, and after loading",
    `${medianOf((join) => join.peakMib).toFixed(0)} MiB, ${medianOf((join) => join.settledMib).toFixed(0)} MiB`,
  );
  note(
    "its longest stall",
    formatStall({ clockMs: medianOf(({ stall }) => stall.clockMs), threadMs: medianOf(({ stall }) => stall.threadMs) }),
  );
}

function isStored(log: MetadataLog): boolean {
  return log.snapshotIndex === log.view.appliedIndex;
}

/** Proposes single commands until the snapshot covers the whole log. Otherwise each round would overlap the previous round's snapshot. */
async function storeAll(log: MetadataLog, stalls: LoopStalls): Promise<void> {
  using phases = watchPhases(stalls);
  while (!isStored(log)) {
    await proposeAll(log, 1, () => ({ type: "trim_stream", streamId: 1, startOffset: 0 }));
    await Bun.sleep(1);
    await eventually("the snapshot is written", () => phases.snapshots.length === phases.commands.length, SNAPSHOT_MS_MAX, POLL_MS);
  }
}

function formatStall({ clockMs, threadMs }: { readonly clockMs: number; readonly threadMs: number }): string {
  return `${clockMs.toFixed(0)} ms, ${threadMs.toFixed(0)} ms of it CPU time`;
}

function formatLoadAverage(): string {
  return loadavg()
    .map((load) => load.toFixed(1))
    .join(" ");
}
