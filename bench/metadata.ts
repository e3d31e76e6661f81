/**
 * The metadata benchmark: a state with very many streams, what a snapshot behind a few commands costs beside them, and
 * how long a node takes to join.
 *
 *   npm run bench:metadata [-- --streams 1000000] [--rounds 5] [--on sqlite,postgres]
 *
 * The streams are created by commands, 256 a row of the log, through the metadata log of one node; its own loops write the
 * snapshots. Then each round proposes 1,024 trims, creates and deletes and waits for the snapshot, and a process of its own
 * loads all of it. Postgres is a real one, from the package of the tests.
 */
import { chmodSync } from "node:fs";
import { loadavg } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { startPostgres } from "../scripts/postgres.ts";
import { STREAM_IDS_PER_RESERVATION } from "../src/lib/limits.ts";
import type { Command } from "../src/metadata/commands/command.ts";
import { SNAPSHOT_EVERY_COMMANDS, Snapshotter } from "../src/metadata/log/snapshotter.ts";
import type { MetadataLog } from "../src/metadata/metadata-log.ts";
import type { SqlStore } from "../src/sql/sql-store.ts";
import { LoopStalls, type Stall } from "./lib/loop-stalls.ts";
import { describeMachine } from "./lib/machine.ts";
import type { JoinFigures } from "./lib/metadata-join.ts";
import { type MetadataPlace, openPlace } from "./lib/metadata-place.ts";
import { renderTable } from "./lib/report.ts";
import { makeFolder, removeFolder } from "./lib/server-process.ts";
import { median } from "./lib/statistics.ts";

const NODE = { nodeId: 1, nodeEpoch: 1 };
/** Less than the proposals that may wait. */
const PROPOSALS_AT_ONCE = 10_000;
const SNAPSHOT_MS_MAX = 120_000;
/** Streams that are changed one after the other lie this far apart in the state. A prime. */
const STRIDE = 7919;
const COMMANDS_PER_CREATE = 8;
/** The goal for a snapshot. */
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
  console.log(`\n${streams} streams on ${database}, load of the machine ${loadOfMachine()}\n\n${renderTable(rows)}`);
}

async function measure(database: string): Promise<string[][]> {
  const folder = makeFolder();
  try {
    if (database === "sqlite") return await measureAt(join(folder, "metadata.db"));
    if (database !== "postgres") throw new Error(`--on sqlite,postgres: unknown database ${database}`);
    chmodSync(folder, 0o755);
    const server = await startPostgres();
    try {
      return await measureAt(`postgres:${server.port}`);
    } finally {
      await server.stop();
    }
  } finally {
    removeFolder(folder);
  }
}

async function measureAt(place: MetadataPlace): Promise<string[][]> {
  const rows: string[][] = [["what", "figure"]];
  const note = (what: string, figure: string) => {
    rows.push([what, figure]);
    console.error(`${what}: ${figure}`);
  };
  const { log, store } = await openPlace(place);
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
  await measureJoin(place, `${index} ${rowSum.toString(16)}`, note);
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

/** Names of some 30 characters that share beginnings and come in no order. */
function nameOf(at: number): string {
  return `tenants/${at % 997}/devices/${((at * 2_654_435_761) % 2 ** 32).toString(16)}/${at}`;
}

async function proposeAll(log: MetadataLog, count: number, commandOf: (at: number) => Command): Promise<void> {
  for (let from = 0; from < count; from += PROPOSALS_AT_ONCE) {
    const length = Math.min(PROPOSALS_AT_ONCE, count - from);
    const outcomes = await Promise.all(Array.from({ length }, (_, at) => log.propose(commandOf(from + at)).outcome));
    for (const outcome of outcomes) if (!outcome.applied) throw new Error(`a command was refused: ${outcome.code}`);
  }
}

async function measureSnapshots(
  log: MetadataLog,
  store: SqlStore,
  stalls: LoopStalls,
  note: (what: string, figure: string) => void,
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
    await until(() => isStored(log), "the snapshot is written");
    const { lastBytes, lastDurationMs } = log.snapshotStats;
    bytes.push(lastBytes);
    durations.push(lastDurationMs);
  }
  note(`rows of a snapshot behind ${SNAPSHOT_EVERY_COMMANDS} commands`, `${median(sizes)}`);
  note("its bytes", `${median(bytes)}`);
  note("its time", `${median(durations).toFixed(0)} ms, at most ${Math.max(...durations).toFixed(0)} ms`);
  noteStalls("during the snapshot", phases.snapshots, note);
  noteStalls("by the commands before it", phases.commands, note);
}

/** Most trim a stream that lies anywhere; the others create a stream, or delete the one just created. */
function commandOfRound(round: number, at: number): Command {
  const number = round * SNAPSHOT_EVERY_COMMANDS + at;
  const added = streams + Math.floor(number / COMMANDS_PER_CREATE);
  if (number % COMMANDS_PER_CREATE === 0) return createCommand(added);
  if (number % COMMANDS_PER_CREATE === 1) return { type: "delete_stream", streamId: added + 1 };
  return { type: "trim_stream", streamId: 1 + ((number * STRIDE) % streams), startOffset: round };
}

/** The longest stall from the beginning of each snapshot to its end, whatever caused it, and that since the last `take` before it. */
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

function noteStalls(when: string, longest: readonly Stall[], note: (what: string, figure: string) => void): void {
  const [clockMs, threadMs] = [longest.map((stall) => stall.clockMs), longest.map((stall) => stall.threadMs)];
  // A collection of garbage falls into one round of many, and decides the worst.
  note(`longest stall ${when}, median round`, formatStall({ clockMs: median(clockMs), threadMs: median(threadMs) }));
  note("the same, worst round", formatStall({ clockMs: Math.max(...clockMs), threadMs: Math.max(...threadMs) }));
  note(`rounds above ${STALL_MS_MAX} ms`, `${clockMs.filter((ms) => ms > STALL_MS_MAX).length} of ${longest.length}`);
}

async function measureJoin(place: MetadataPlace, hash: string, note: (what: string, figure: string) => void): Promise<void> {
  const joins: JoinFigures[] = [];
  for (let round = 0; round < Math.min(rounds, 3); round++) {
    const child = Bun.spawn([process.execPath, join(import.meta.dir, "lib/metadata-join.ts"), place], {
      env: process.env,
      stdio: ["ignore", "pipe", "inherit"],
    });
    const answer = await child.stdout.text();
    if ((await child.exited) !== 0) throw new Error("the node that joined failed");
    const figures = JSON.parse(answer) as JoinFigures;
    if (figures.streamCount !== streams || figures.hash !== hash) throw new Error(`it has another state: ${answer}, ${hash} here`);
    joins.push(figures);
  }
  const middle = (what: (join: JoinFigures) => number) => median(joins.map(what));
  note(
    "a node joins in",
    `${middle((join) => join.seconds).toFixed(1)} s, ${middle((join) => join.cpuSeconds).toFixed(1)} s of processor time`,
  );
  note(
    "its memory at most, and behind",
    `${middle((join) => join.peakMib).toFixed(0)} MiB, ${middle((join) => join.settledMib).toFixed(0)} MiB`,
  );
  note(
    "its longest stall",
    formatStall({ clockMs: middle(({ stall }) => stall.clockMs), threadMs: middle(({ stall }) => stall.threadMs) }),
  );
}

function isStored(log: MetadataLog): boolean {
  return log.snapshotIndex === log.view.appliedIndex;
}

/** Proposes single commands until the snapshot holds all: else each round would run into the snapshot of the one before. */
async function storeAll(log: MetadataLog, stalls: LoopStalls): Promise<void> {
  using phases = watchPhases(stalls);
  while (!isStored(log)) {
    await proposeAll(log, 1, () => ({ type: "trim_stream", streamId: 1, startOffset: 0 }));
    await Bun.sleep(1);
    await until(() => phases.snapshots.length === phases.commands.length, "the snapshot is written");
  }
}

async function until(holds: () => boolean, what: string): Promise<void> {
  const startedMs = performance.now();
  while (!holds()) {
    if (performance.now() - startedMs > SNAPSHOT_MS_MAX) throw new Error(`not within ${SNAPSHOT_MS_MAX / 1000} s: ${what}`);
    await Bun.sleep(5);
  }
}

function formatStall({ clockMs, threadMs }: { readonly clockMs: number; readonly threadMs: number }): string {
  return `${clockMs.toFixed(0)} ms, ${threadMs.toFixed(0)} ms of them at work`;
}

function loadOfMachine(): string {
  return loadavg()
    .map((load) => load.toFixed(1))
    .join(" ");
}
