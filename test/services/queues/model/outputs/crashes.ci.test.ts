/** A node crashes at each edge of the WAL writes with which outputs and steps move. */
import { expect, test } from "bun:test";
import { spillWithoutMarker, storeNoPreviousPack, trimUsedPacks } from "../../../../simulation/variants/output-faults.ts";
import { Crashed } from "../node.ts";
import { KEPT, STAYS_GONE } from "./ledger.ts";
import { checkAftermath, MOVES } from "./moves.ts";
import { LoneStage } from "./stages.ts";
import { HAS_PACKS } from "./stored-job-streams.ts";

const TEST_MS = 300_000;

/** Returns false if the move has fewer edges. */
async function crashAt(edge, { before, move, places }) {
  using stage = await LoneStage.start();
  await before(stage);
  expect(await stage.placeOf("a")).toBe(places[0]);
  stage.node.crashesIn = edge;
  try {
    await move(stage);
  } catch (error) {
    if (!(error instanceof Crashed)) throw error;
  }
  const hasCrashed = stage.node.isDown;
  if (!hasCrashed) expect(await stage.placeOf("a")).toBe(places[1]);
  await stage.restart();
  await checkAftermath(stage);
  return hasCrashed;
}

test.each(Object.entries(MOVES))(
  "the laws hold after a crash at any write of %s",
  async (_name, move) => {
    let edge = 1;
    while (await crashAt(edge, move)) edge += 1;
    expect(edge).toBeGreaterThan(2);
  },
  TEST_MS,
);

test.each([
  ["leaves no marker", spillWithoutMarker, "the delete of a packed output", STAYS_GONE],
  ["does not link its packs", storeNoPreviousPack, "a pack", KEPT],
  ["trims a pack that is in use", trimUsedPacks, "the return of parked records and the trim of their pack", HAS_PACKS],
])(
  "the model notices if a queue %s",
  async (_name, install, move, law) => {
    const uninstall = install();
    await expect(crashAt(Number.POSITIVE_INFINITY, MOVES[move]).finally(uninstall)).rejects.toMatchObject({ law });
  },
  TEST_MS,
);
