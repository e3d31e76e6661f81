/** Outputs and steps move while a backup copies the metadata, and then each node's WAL at another moment. The backup is then restored. */
import { describe, expect, test } from "bun:test";
import { InlineStreams } from "../../../../../src/services/queues/state/job-streams/inline-streams.ts";
import { PackIndex } from "../../../../../src/services/queues/state/job-streams/pack-index.ts";
import { ParkedIndex } from "../../../../../src/services/queues/state/job-streams/parked-index.ts";
import { patchMethod } from "../../../../simulation/variants/patch-method.ts";
import { inLongRun } from "../../../../support/long-run.ts";
import { InvariantChecker } from "../invariants.ts";
import { KEPT } from "./ledger.ts";
import { checkAftermath, MOVES } from "./moves.ts";
import { ClusterStage, QUEUE_STREAM } from "./stages.ts";

const TEST_MS = 120_000;

/** `early` are the streams whose nodes' WALs are copied before the move. The metadata is older than the move in every case. */
const BACKUPS = {
  "the stream of packs is created after the metadata is copied": { hasPacks: false, early: [] },
  "the queue's WAL is newer than that of the packs": { hasPacks: true, early: ["packs"] },
  "the queue's WAL is older than that of the packs": { hasPacks: true, early: ["queue"] },
  "both WALs are newer than the metadata": { hasPacks: true, early: [] },
};
const [NEW_PACKS, NEWER_QUEUE, ...OTHERS] = Object.keys(BACKUPS);

async function checkRestore({ hasPacks, early }, { before, move, places }) {
  using invariants = new InvariantChecker();
  using stage = await ClusterStage.start(hasPacks);
  const { node, ledger } = stage;
  if (hasPacks) await before(stage);
  if (stage.parkedStream !== null) await node.transfer(stage.parkedStream.name, node.ownerIdOf(stage.packStream));
  await node.beginBackup();
  ledger.isBackupRunning = true;
  // On one node, the queue and its packs would share a WAL.
  if (hasPacks) expect([node.ownerIdOf(QUEUE_STREAM), node.ownerIdOf(stage.packStream)]).toEqual([1, 2]);
  // The queue's first report creates the stream of packs.
  if (!hasPacks) await before(stage);
  expect(await stage.placeOf("a")).toBe(places[0]);
  for (const part of early) await node.copyWal(node.ownerIdOf(part === "queue" ? QUEUE_STREAM : stage.packStream));
  await move(stage);
  expect(await stage.placeOf("a")).toBe(places[1]);
  await node.restore();
  ledger.isBackupRunning = false;
  await ledger.checkByRef();
  await stage.checkParkedEnd();
  await checkAftermath(stage);
  invariants.throwIfBroken();
}

describe.each([NEWER_QUEUE, ...inLongRun(...OTHERS)])("if %s", (backup) => {
  test.each(Object.keys(MOVES))("the laws hold after %s", (name) => checkRestore(BACKUPS[backup], MOVES[name]), TEST_MS);
});

test(`the laws hold after a pack if ${NEW_PACKS}`, () => checkRestore(BACKUPS[NEW_PACKS], MOVES["a pack"]), TEST_MS);

/** A load believes that every spill precedes the backup. */
function trustSpills() {
  return patchMethod(
    InlineStreams.prototype,
    "apply",
    (apply) =>
      function (this: InlineStreams, record) {
        const early = record.inline?.map((row) => (row.kind === "spilled" ? { ...row, createdBy: { ...row.createdBy, batch: 0 } } : row));
        apply.call(this, { ...record, inline: early });
      },
  );
}

/** A load does not compare its index with the packs. */
function trustPacks() {
  return patchMethod(PackIndex.prototype, "all", () => () => [].values());
}

/** A load does not know where the parked packs should end. */
function trustParkedPacks() {
  return patchMethod(
    ParkedIndex.prototype,
    "apply",
    (apply) =>
      function (this: ParkedIndex, { parked }) {
        apply.call(this, { parked });
      },
  );
}

test.each([
  ["stream of parked records", trustParkedPacks, NEWER_QUEUE, "the first parking", KEPT],
  ["parked pack", trustParkedPacks, NEWER_QUEUE, "a later parking", "GET messages succeeds"],
  ["spill", trustSpills, NEWER_QUEUE, "a spill for a page that follows midway", KEPT],
  ["pack", trustPacks, NEW_PACKS, "a pack", "GET messages succeeds"],
])(
  "the model notices if a queue overlooks a %s that the backup lacks",
  async (_name, install, backup, move, law) => {
    const uninstall = install();
    await expect(checkRestore(BACKUPS[backup], MOVES[move]).finally(uninstall)).rejects.toMatchObject({ law });
  },
  TEST_MS,
);
