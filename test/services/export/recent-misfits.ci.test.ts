/** When a column that has lost values enters and leaves the list of the overview and the metrics. */
import { expect, test } from "bun:test";
import { findRecentMisfits } from "../../../src/services/export/notes/recent-misfits.ts";
import { settled } from "../../support/manual-clock.ts";
import { startTableStage } from "./table-stage.ts";

type Stage = Awaited<ReturnType<typeof startTableStage>>;

const HOUR_MS = 3_600_000;
const WIDENING_PRICE = '{"name":"price","type":"long","autoWiden":true}';

function listed({ core: { metadata } }: Stage): string[] {
  return findRecentMisfits(metadata.view, metadata.databaseNowMs()).map(({ stream, column, count }) => `${stream} ${column} ${count}`);
}

async function addFile(stage: Stage, ...bodies: readonly (object | string)[]): Promise<void> {
  await stage.append(...bodies);
  await stage.flush();
}

async function startWithMisfit(format: "iceberg" | "parquet" = "iceberg"): Promise<Stage> {
  const stage = await startTableStage({ format });
  await stage.setColumns("price:long,at:timestamp");
  await addFile(stage, { price: 20, at: 1_900_000_000 });
  expect(listed(stage)).toEqual([]);
  await addFile(stage, { price: 19.99 });
  expect(listed(stage)).toEqual(["/s price 1"]);
  return stage;
}

test.each(["iceberg", "parquet"] as const)(
  "with %s, a column is listed through restarts until a day after its last misfit",
  async (format) => {
    using stage = await startWithMisfit(format);
    const stopFor = (hours: number) => stage.restart(() => stage.clock.advance(hours * HOUR_MS));
    await stopFor(20);
    expect(listed(stage)).toEqual(["/s price 1"]);
    await addFile(stage, { price: 0.5 });
    await stopFor(20);
    await addFile(stage, { price: 1 });
    expect(listed(stage)).toEqual(["/s price 2"]);
    await stopFor(5);
    expect([listed(stage), (await stage.status())?.misfits?.price]).toEqual([[], 2]);
    await addFile(stage, { price: 0.5 });
    expect(listed(stage)).toEqual(["/s price 3"]);
  },
);

test.each<[string, (stage: Stage) => Promise<unknown>]>([
  ["is widened", (stage) => stage.setColumns("price:decimal", true)],
  ["gets a wider one beside it", (stage) => stage.setColumns("price:long,price_2=price:decimal")],
  ["is dropped", (stage) => stage.setColumns("at:timestamp")],
  ["is deleted with its stream", (stage) => stage.wait(stage.core.streams.delete("/s"))],
])("a column leaves the list once it %s", async (_change, change) => {
  using stage = await startWithMisfit();
  await change(stage);
  expect(listed(stage)).toEqual([]);
});

test("a topic is listed once, by its own name", async () => {
  using stage = await startWithMisfit();
  await settled(stage.core.topics.configure("/s", { partitions: 3, scaling: {}, retention: {}, options: {} }));
  await addFile(stage, { price: 0.5 }, { price: 1.5 });
  expect(listed(stage)).toEqual(["/s price 3"]);
});

test("bodies that are not JSON objects are listed once for all columns", async () => {
  using stage = await startTableStage();
  await stage.setColumns("price:long,page:string");
  await addFile(stage, "hello", [{ price: 1 }]);
  expect(listed(stage)).toEqual(["/s null 2"]);
});

test("a column that widens by itself is not listed", async () => {
  using stage = await startTableStage();
  await stage.setColumns('[{"name":"price","type":"long","autoWiden":true}]');
  await addFile(stage, { price: 20 });
  await addFile(stage, { price: 19.99 });
  expect(listed(stage)).toEqual([]);
});

test.each([
  ["a new column", (stage: Stage) => stage.setColumns(`[${WIDENING_PRICE},{"name":"item","type":"string"}]`)],
  ["a backfill of all columns", (stage: Stage) => stage.setColumns(`[${WIDENING_PRICE}]`, true)],
  ["a widening", (stage: Stage) => stage.append({ price: 0.5 })],
])("%s neither lists earlier misfits again nor ends their listing", async (_change, change) => {
  using stage = await startTableStage();
  await stage.setColumns(`[${WIDENING_PRICE}]`);
  await addFile(stage, { price: "free" }, "not JSON");
  await stage.skip(20 * HOUR_MS);
  await change(stage);
  await stage.flush();
  await stage.clock.advance(5000);
  expect(listed(stage).sort()).toEqual(["/s null 2", "/s price 2"]);
  await stage.skip(5 * HOUR_MS);
  expect([listed(stage), (await stage.status())?.misfits?.price]).toEqual([[], 2]);
});
