/** The files that a rewrite has replaced expire with their snapshots, also if the table gets no more rows. */
import { expect, test } from "bun:test";
import { startTableStage } from "./table-stage.ts";

type Stage = Awaited<ReturnType<typeof startTableStage>>;

const SEQ = 2;

async function addFiles(stage: Stage, ...numbers: readonly string[]): Promise<void> {
  for (const number of numbers) {
    await stage.append(`{"n":${number}}`);
    await stage.flush();
  }
}

const passMidnight = (stage: Stage) => stage.restart(() => stage.clock.advance(135_000));

async function merge(stage: Stage): Promise<void> {
  await addFiles(stage, "1", "2");
  await passMidnight(stage);
  await stage.clock.advance(3000);
}

async function widen(stage: Stage): Promise<void> {
  await passMidnight(stage);
  await addFiles(stage, "1", "19.99", "0.30000000000000004");
}

async function addColumn(stage: Stage): Promise<void> {
  await passMidnight(stage);
  await addFiles(stage, "1");
  await stage.setColumns("n:long,text=n:string");
  await stage.flush();
}

async function backfill(stage: Stage): Promise<void> {
  await passMidnight(stage);
  await addFiles(stage, "1");
  await stage.setColumns("n:long", true);
  while ((await stage.status())?.backfill !== undefined) await stage.clock.advance(1000);
}

test.each([
  ["a widening", 6, widen],
  ["the backfill of a new column", 6, addColumn],
  // These are the table's last snapshots, which expire only after they have got a successor.
  ["a backfill", 12, backfill],
  ["a merge", 12, merge],
])("an idle table keeps the files that %s has replaced for %d hours", async (_rewrite, hours, rewrite) => {
  using stage = await startTableStage();
  await stage.setColumns('[{"name":"n","type":"long","autoWiden":true}]');
  await rewrite(stage);
  const countReplaced = async () => stage.store.count(/\.parquet$/) - (await stage.files(SEQ)).length;
  expect(await countReplaced()).toBeGreaterThan(0);
  for (let passed = 0; passed < hours; passed += 6) {
    await stage.restart(() => stage.clock.advance(6 * 3_600_000));
    await stage.clock.advance(5000);
  }
  expect(await countReplaced()).toBe(0);
});
