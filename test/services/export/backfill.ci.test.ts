/** Backfills, and tables of records with a schema, on a manual clock. */
import { expect, test } from "bun:test";
import { settled } from "../../support/manual-clock.ts";
import { avroRecord, FakeRegistry, framed } from "../schemas/fake-registry.ts";
import { startTableStage } from "./table-stage.ts";

type Stage = Awaited<ReturnType<typeof startTableStage>>;
const [SEQ, VALUE, VALUE_BINARY] = [2, 7, 8];
const WIDENING_N = '{"name":"n","type":"long","autoWiden":true}';

/** In the order of the offsets, each of which must be in the table once. */
async function column(stage: Stage, nameOrId: string | number): Promise<unknown[]> {
  const id = stage.table().columns.list.find(({ name }) => name === nameOrId)?.id ?? Number(nameOrId);
  const [offsets, values] = [await stage.files(SEQ), await stage.files(id)];
  const rows = offsets.flatMap((file, at) => file.map((offset, row) => ({ offset: Number(offset), value: values[at]?.[row] ?? null })));
  rows.sort((left, right) => left.offset - right.offset);
  expect(rows.map(({ offset }) => offset)).toEqual([...rows.keys()]);
  return rows.map(({ value }) => value);
}

async function finish(stage: Stage): Promise<void> {
  for (let seconds = 0; seconds < 100 && (await stage.status())?.backfill !== undefined; seconds++) await stage.clock.advance(1000);
  expect(await stage.status()).not.toHaveProperty("backfill");
}

async function startWithPrices(): Promise<Stage> {
  const stage = await startTableStage();
  await stage.setColumns("price:long");
  for (const price of [10, 19.99, "free"]) {
    await stage.append({ price, item: "tea" });
    await stage.flush();
  }
  return stage;
}

function useRegistry({ core }: Stage): Promise<void> {
  return settled(
    core.files.changeFormats("/s", () => core.topics.setOptions("/s", { options: { valueFormat: "registry" }, retention: {} })),
  );
}

test("a backfill changes a type and adds a column on every day, and counts the misfits again", async () => {
  using stage = await startWithPrices();
  await stage.clock.advance(121_000);
  await stage.append({ price: 0.5 });
  await stage.flush();
  await stage.setColumns("price:double,item:string", true);
  expect(await stage.status()).toMatchObject({ backfill: { doneRecords: 0, remainingRecords: null } });
  await finish(stage);
  expect(await column(stage, "price")).toEqual([10, 19.99, null, 0.5]);
  expect(await column(stage, "item")).toEqual(["tea", "tea", "tea", null]);
  expect(await stage.files(SEQ)).toHaveLength(2);
  expect(await stage.status()).toMatchObject({ misfits: { price: 1, item: 0 }, error: null });
});

test.each([
  [/merged/, "before"],
  [/merged/, "after"],
  [/\.avro$/, "before"],
  [/metadata\.json$/, "after"],
  [/version-hint/, "before"],
] as const)("it resumes after a restart, when %p has failed %s its write", async (keys, when) => {
  using stage = await startWithPrices();
  await stage.setColumns("price:double", true);
  await finish(stage);
  stage.store.fault = { keys: /merged/, when: "before" };
  await stage.setColumns("price:decimal(6,2)", true);
  await stage.clock.advance(2000);
  expect(await stage.status()).toMatchObject({ backfill: { remainingRecords: 3 }, error: "access denied" });
  stage.store.fault = { keys, when };
  await stage.clock.advance(10_000);
  expect(await column(stage, SEQ)).toHaveLength(3);
  await stage.restart();
  stage.store.fault = null;
  await finish(stage);
  expect(await column(stage, "price")).toEqual([10, 19.99, null]);
  expect(await stage.status()).toMatchObject({ misfits: { price: 1 }, error: null });
});

test("a file that was begun before the backfill, and arrives after its end, is filled too", async () => {
  using stage = await startWithPrices();
  await stage.append({ price: 0.5 }, { price: "none" });
  stage.store.fault = { keys: /\/\d+-3-\w+\.parquet$/, when: "before" };
  await expect(stage.flush()).rejects.toThrow("access denied");
  await stage.setColumns("price:double", true);
  await stage.clock.advance(5000);
  expect((await stage.status())?.backfill).toEqual({ doneRecords: 3, remainingRecords: 0 });
  stage.store.fault = null;
  await stage.flush();
  await finish(stage);
  expect(await column(stage, "price")).toEqual([10, 19.99, null, 0.5, null]);
  expect(await stage.status()).toMatchObject({ misfits: { price: 2 } });
});

test.each([
  ["another field", ["amount=gross:long"], [12n, 25n, 7n]],
  ["another field and back", ["amount=gross:long", "amount=net:long"], [10n, 20n, null]],
  ["a field that does not fit", ["amount=note:long"], [10n, null, null]],
  ["two columns that swap their fields", ["amount=gross:long,other=net:long", "amount=net:long,other=gross:long"], [10n, 20n, null]],
  ["a drop", ["other=net:long", "amount=gross:long"], [12n, 25n, 7n]],
] as const)("after %s, a backfill gives each row the value of today's field, if its body has that", async (_change, lists, expected) => {
  using stage = await startTableStage();
  const bodies = [{ net: 10, gross: 12 }, { net: 20, gross: 25, note: "none" }, { gross: 7 }];
  for (const [at, body] of bodies.entries()) {
    await stage.setColumns(["amount=net:long", ...lists][at] ?? lists.at(-1) ?? "");
    await stage.append(body);
    await stage.flush();
  }
  await stage.clock.advance(135_000);
  expect(await stage.files(SEQ)).toHaveLength(1);
  await stage.setColumns(lists.at(-1) ?? "", true);
  await finish(stage);
  expect(await column(stage, "amount")).toEqual([...expected]);
  expect((await stage.status())?.misfits?.amount).toBe(lists[0].includes("note") ? 1 : 0);
});

test("a backfill for a new column keeps the values that another column took from a renamed field", async () => {
  using stage = await startTableStage();
  await stage.setColumns("amount=net:decimal(12,2)");
  await stage.append({ net: 10.5, item: "tea" }, { net: 11, gross: null });
  await stage.flush();
  await stage.setColumns("amount=gross:decimal(12,2)");
  await stage.append({ gross: 12, item: "rum" });
  await stage.flush();
  const [first, second, last] = await column(stage, "amount");
  expect([first, second, last]).not.toContain(null);
  await stage.setColumns("amount=gross:decimal(12,2),item:string", true);
  await finish(stage);
  expect(await column(stage, "amount")).toEqual([first, second, last]);
  expect(await column(stage, "item")).toEqual(["tea", null, "rum"]);
});

test.each([
  ["keeps its values during a running backfill", false, [10n, 10n]],
  ["starts afresh if it is dropped first", true, [null, null]],
])("a column that gets another field %s", async (_outcome, isDropped, expected) => {
  using stage = await startTableStage();
  await stage.setColumns("amount=net:long");
  await startHalfFilled(stage, { net: 10 });
  if (isDropped) await stage.setColumns("[]");
  await stage.setColumns("amount=gross:long", isDropped);
  stage.store.fault = null;
  await finish(stage);
  expect(await column(stage, "amount")).toEqual(expected);
});

test.each([
  ["a restart", [], [5n, 6n, 7n, null]],
  ["a change of its type", ["amount=gross:double"], [5, 6, 7, null]],
  ["a drop and a backfill", ["[]", "amount=total:long"], [null, null, null, null]],
])("records that wait for a file when a column gets another field end like exported ones after %s", async (_event, lists, expected) => {
  using stage = await startTableStage();
  await stage.setColumns("amount:long");
  await stage.append({ amount: 5 }, { gross: 6 });
  await stage.clock.advance(100);
  await stage.setColumns("amount=gross:long");
  await stage.append({ gross: 7 }, { amount: 8 });
  if (lists.length === 0) await stage.restart();
  for (const list of lists) await stage.setColumns(list, true);
  await stage.flush();
  await finish(stage);
  expect(await column(stage, "amount")).toEqual(expected);
});

test.each([
  ["was renamed", "amount=gross:long", [5n, 7n]],
  ["was wrong", "[]", [null, 7n]],
])("a backfill cannot give a column another field, but can follow the remedy for a field that %s", async (_cause, remedy, expected) => {
  using stage = await startTableStage();
  await stage.setColumns("amount:long");
  await stage.append({ amount: 5 }, { gross: 7 });
  await stage.flush();
  for (const list of ["amount=gross:long", "amount=gross:double,note:string"]) {
    await expect(stage.setColumns(list, true)).rejects.toMatchObject({ code: "conflict", message: expect.stringContaining("renamed") });
  }
  expect(await column(stage, "amount")).toEqual([5n, null]);
  await stage.setColumns(remedy);
  await stage.setColumns("amount=gross:long", true);
  await finish(stage);
  expect(await column(stage, "amount")).toEqual(expected);
});

test.each([
  ["long", "double", 10, 10],
  ["decimal(6,2)", "double", -0.05, -0.05],
  ["decimal(6,2)", "long", 7, 7n],
  ["string", "long", "12", 12n],
  ["json", "string", "tea", "tea"],
  ["date", "string", "2030-01-02", "2030-01-02"],
  ["timestamp", "string", "1969-12-31T23:59:59.000001Z", "1969-12-31T23:59:59.000001Z"],
  ["double", "long", 1.5, null],
])("a change from %s to %s converts the value %j of a renamed field, or counts a misfit", async (from, to, net, expected) => {
  using stage = await startTableStage();
  await stage.setColumns(`amount=net:${from}`);
  await stage.append({ net }, {});
  await stage.flush();
  await stage.setColumns(`amount=gross:${from}`);
  await stage.setColumns(`amount=gross:${to}`, true);
  await finish(stage);
  expect(await column(stage, "amount")).toEqual([expected, null]);
  expect((await stage.status())?.misfits?.amount).toBe(expected === null ? 1 : 0);
});

test.each([
  ["outlast two changes of type and a restart", ["amount=gross:double"], [10, 10]],
  ["go if the column is dropped", ["[]", "amount=total:double"], [null, null]],
])("the values of a renamed field %s", async (_outcome, lists, expected) => {
  using stage = await startTableStage();
  await stage.setColumns("amount=net:long");
  await startHalfFilled(stage, { net: 10 });
  await stage.setColumns("amount=gross:long");
  await stage.setColumns("amount=gross:decimal(20,2)", true);
  for (const list of lists) await stage.setColumns(list, true);
  await stage.restart();
  stage.store.fault = null;
  await finish(stage);
  expect(await column(stage, "amount")).toEqual(expected);
});

/** The backfill has rewritten the second row, and fails at the first, which is of the day before. */
async function startHalfFilled(stage: Stage, body: object): Promise<void> {
  await stage.append(body);
  await stage.flush();
  await stage.clock.advance(121_000);
  await stage.append(body);
  await stage.flush();
  stage.store.fault = { keys: /2030-01-01.*merged/, when: "before" };
  await stage.setColumns("amount=net:long", true);
  await stage.clock.advance(3000);
  expect(await stage.status()).toMatchObject({ backfill: { doneRecords: 1, remainingRecords: 1 } });
}

test.each([
  ["amount=gross:long", "amount"],
  ["amount=net:long,gross:long", "gross"],
])("a running backfill starts again if the columns become %s", async (columns, name) => {
  using stage = await startTableStage();
  await startHalfFilled(stage, { net: 10, gross: 12 });
  await expect(stage.setColumns("amount=net:string")).rejects.toThrow("cannot change");
  await stage.setColumns(columns);
  stage.store.fault = null;
  await finish(stage);
  expect(await column(stage, name)).toEqual([12n, 12n]);
});

test("a running backfill starts again if the value format changes, but not if it stays or a column is dropped", async () => {
  using stage = await startTableStage();
  await startHalfFilled(stage, framed(stage.registry.add(avroRecord("R", { net: "long" })), 10));
  await useRegistry(stage);
  await stage.clock.advance(15_000);
  expect(await column(stage, "amount")).toEqual([null, 10n]);
  await useRegistry(stage);
  await settled(stage.core.files.setColumns("/s", []));
  expect(await stage.status()).toMatchObject({ backfill: { doneRecords: 1 } });
});

test("a backfill commits as an overwrite, and a merge as a replace", async () => {
  using stage = await startWithPrices();
  await stage.clock.advance(135_000);
  await stage.setColumns("price:double", true);
  await finish(stage);
  const { directory, pointer } = stage.table();
  const summaries = (await directory.readVersion(pointer.version)).snapshots.map(({ summary }) => summary);
  const [merge, backfill] = summaries.filter((summary) => "deleted-data-files" in summary);
  expect(merge).toMatchObject({ operation: "replace", "deleted-data-files": "3", "added-data-files": "1" });
  expect(backfill).toMatchObject({
    operation: "overwrite",
    "added-data-files": "1",
    "deleted-data-files": "1",
    "total-data-files": "1",
    "added-records": "3",
    "deleted-records": "3",
    "total-records": "3",
    "removed-files-size": merge?.["total-files-size"],
    "total-files-size": backfill?.["added-files-size"],
  });
});

test("a backfill decodes each row again, and keeps its JSON only if that fails", async () => {
  using stage = await startTableStage();
  const ids = [stage.registry.add(avroRecord("R", { user: "long" })), stage.registry.add(avroRecord("R", { cents: "long" }))];
  await useRegistry(stage);
  await stage.setColumns("user:long");
  await stage.append(...ids.map((id) => framed(id, 500)));
  await stage.flush();
  // The first id now has the right schema, and the second has none.
  const repaired = new FakeRegistry();
  repaired.add(avroRecord("R", { cents: "long" }));
  stage.registry.get = (path) => repaired.get(path);
  await stage.restart();
  await stage.setColumns("user:long,cents:long", true);
  await finish(stage);
  expect(await column(stage, "user")).toEqual([null, null]);
  expect(await column(stage, VALUE)).toEqual(['{"cents":500}', '{"cents":500}']);
  expect(await column(stage, "cents")).toEqual([500n, 500n]);
});

/** Has a row of `{"n":5,"m":6}`, whose schema's id now stands for the same fields in the other order. */
async function startAfterReset(): Promise<Stage> {
  const stage = await startTableStage();
  const id = stage.registry.add(avroRecord("R", { n: "long", m: "long" }));
  await useRegistry(stage);
  await stage.setColumns(`[${WIDENING_N}]`);
  await stage.append(framed(id, 5, 6));
  await stage.flush();
  const reset = new FakeRegistry();
  reset.add(avroRecord("Other", { m: "long", n: "long" }));
  stage.registry.get = (path) => reset.get(path);
  await stage.restart();
  return stage;
}

test("after a reset of the registry, new columns are filled from the stored JSON, and nothing else changes", async () => {
  using stage = await startAfterReset();
  await stage.setColumns("n:long,m:long,@type:string");
  await finish(stage);
  const columns = await Promise.all(["n", "m", "type", VALUE].map((name) => column(stage, name)));
  expect(columns).toEqual([[5n], [6n], [null], ['{"n":5,"m":6}']]);
  expect((await stage.status())?.misfits).toEqual({ n: 0, m: 0, type: 1 });
});

test("after a reset of the registry, a widening keeps the stored values", async () => {
  using stage = await startAfterReset();
  await stage.append({ n: 0.1 + 0.2 });
  await stage.flush();
  expect([await column(stage, "n"), (await column(stage, VALUE))[0]]).toEqual([[5, 0.1 + 0.2], '{"n":5,"m":6}']);
});

test("a backfill for new columns starts again for another one or another format, and still fills only those", async () => {
  using stage = await startTableStage();
  await stage.append(framed(stage.registry.add(avroRecord("R", { a: "long", b: "long", c: "long" })), 1, 2, 3), { a: 4, b: 5, c: 6 });
  await stage.flush();
  await stage.setColumns("a:long", false);
  stage.store.fault = { keys: /merged/, when: "before" };
  await stage.setColumns("a:long,b:long");
  await stage.restart();
  await stage.setColumns("a:long,b:long,c:long");
  await useRegistry(stage);
  stage.store.fault = null;
  await finish(stage);
  expect([await column(stage, "a"), await column(stage, "b"), await column(stage, "c")]).toEqual([
    [null, null],
    [2n, 5n],
    [3n, 6n],
  ]);
});

test("a new column does not cut short a backfill that the user has asked for", async () => {
  using stage = await startWithPrices();
  stage.store.fault = { keys: /merged/, when: "before" };
  await stage.setColumns("price:double", true);
  await stage.setColumns("price:double,item:string");
  stage.store.fault = null;
  await finish(stage);
  expect([await column(stage, "price"), await column(stage, "item")]).toEqual([
    [10, 19.99, null],
    ["tea", "tea", "tea"],
  ]);
});

test("the misfits that a late file has in a kept column are counted once", async () => {
  using stage = await startWithPrices();
  await stage.append({ price: "none", item: "rum" });
  stage.store.fault = { keys: /\/\d+-3-\w+\.parquet$/, when: "before" };
  await expect(stage.flush()).rejects.toThrow("access denied");
  await stage.setColumns("price:long,item:long");
  stage.store.fault = null;
  await stage.flush();
  await finish(stage);
  expect((await stage.status())?.misfits).toEqual({ price: 3, item: 4 });
});

test.each(["is still being created", "exists, while its writer gets no response"])(
  "a widening deletes a planned file that %s",
  async (state) => {
    using stage = await startTableStage();
    await stage.setColumns(`[${WIDENING_N}]`);
    await stage.append({ n: 1 });
    const create = stage.store.createStreamed.bind(stage.store);
    const held = Promise.withResolvers<string>();
    const release = Promise.withResolvers<void>();
    const isLate = state === "is still being created";
    stage.store.createStreamed = async (key, ...rest) => {
      stage.store.createStreamed = create;
      held.resolve(key);
      if (isLate) await release.promise;
      const outcome = await create(key, ...rest);
      await release.promise;
      return outcome;
    };
    const { scopeId } = stage.table();
    await settled(stage.core.metadata.propose({ type: "flush_files", scopeId }).outcome);
    const key = await stage.wait(held.promise);
    const columns = [{ columnId: 101, from: "long", to: "double" }] as const;
    await settled(stage.core.metadata.propose({ type: "widen_columns", scopeId, columns }).outcome);
    await stage.clock.advance(5000);
    expect(stage.store.keys.has(key)).toBe(false);
    release.resolve();
    await stage.flush();
    expect([stage.store.keys.has(key), await column(stage, "n")]).toEqual([false, [1]]);
  },
);

test("while the registry is down the export waits, and a record that cannot be decoded keeps its bytes", async () => {
  using stage = await startTableStage();
  const id = stage.registry.add(avroRecord("R", { n: "long" }));
  await useRegistry(stage);
  await stage.setColumns("n:long");
  const bodies = [framed(id, 2n ** 60n), framed(id), framed(99, 1)];
  await stage.append(...bodies, { n: 5 });
  stage.registry.fault = "down";
  await expect(stage.flush()).rejects.toThrow("cannot reach the schema registry");
  expect(await stage.status()).toMatchObject({ lagRecords: 4, misfits: { n: 0 } });
  stage.registry.fault = null;
  await stage.flush();
  expect(await column(stage, "n")).toEqual([2n ** 60n, null, null, 5n]);
  expect(await column(stage, VALUE)).toEqual(['{"n":1152921504606846976}', null, null, '{"n":5}']);
  expect(await column(stage, VALUE_BINARY)).toEqual([...bodies, null]);
  expect(await stage.status()).toMatchObject({ misfits: { n: 2 }, error: null });
});

test("a backfill decodes the rows from before the format was set, once the registry is up", async () => {
  using stage = await startTableStage();
  const id = stage.registry.add(avroRecord("R", { n: "long" }));
  // Only the first is valid UTF-8.
  const bodies = [framed(id, 1), framed(id, 100)];
  await stage.append(...bodies);
  await stage.flush();
  stage.registry.fault = "down";
  await useRegistry(stage);
  await stage.setColumns("n:long", true);
  await stage.clock.advance(3000);
  expect((await stage.status())?.error).toContain("cannot reach the schema registry");
  stage.registry.fault = null;
  await finish(stage);
  expect([await column(stage, "n"), await column(stage, VALUE_BINARY)]).toEqual([[1n, 100n], bodies]);
});

test("@type fills a column, also in a backfill, and leaves the value and the JSON columns as they are", async () => {
  using stage = await startTableStage();
  const events = ["bank.Deposit", "bank.Withdrawal"].map((name) => avroRecord(name, { amount: "long" }));
  const id = stage.registry.add(avroRecord("Entry", { event: ["null", "long", ...events] }));
  await useRegistry(stage);
  await stage.append(framed(id, 2, 5), framed(id, 0), { "@type": "Person" });
  await stage.flush();
  await stage.setColumns("kind=event.@type:string,event:json,@type:string", true);
  await finish(stage);
  await stage.append(framed(id, 3, 5), framed(id, 1, 5), framed(id, 9));
  await stage.flush();
  expect(await column(stage, "kind")).toEqual(["bank.Deposit", null, null, "bank.Withdrawal", "long", null]);
  expect(await column(stage, "type")).toEqual(["Entry", "Entry", "Person", "Entry", "Entry", null]);
  expect(await column(stage, "event")).toEqual(['{"amount":5}', null, null, '{"amount":5}', "5", null]);
  expect((await column(stage, VALUE))[0]).toBe('{"event":{"amount":5}}');
  expect(await stage.status()).toMatchObject({ misfits: { kind: 1, event: 1, type: 1 } });
});

test.each(["turned off", "lost"])("a row that keeps its JSON is a misfit in @type if the schema is %s", async (cause) => {
  using stage = await startTableStage();
  const id = stage.registry.add(avroRecord("Entry", { event: ["null", avroRecord("Deposit", { amount: "long" })] }));
  const linked = stage.registry.add({ title: "Linked" }, { schemaType: "JSON" });
  await useRegistry(stage);
  await stage.setColumns("kind=event.@type:string,amount=event.amount:long,@type:string");
  await stage.append(framed(id, 1, 5), framed(id, 0), framed(linked, Buffer.from('{"@type":"Person"}')), { event: { amount: 6 } });
  await stage.flush();
  if (cause === "lost") {
    const empty = new FakeRegistry();
    stage.registry.get = (path) => empty.get(path);
    await stage.restart();
  } else {
    const { files, topics } = stage.core;
    await settled(files.changeFormats("/s", () => topics.setOptions("/s", { options: { valueFormat: "off" }, retention: {} })));
  }
  await stage.setColumns("kind=event.@type:string,amount=event.amount:long,@type:string", true);
  await finish(stage);
  expect(await column(stage, "amount")).toEqual([5n, null, null, 6n]);
  expect(await column(stage, "type")).toEqual([null, null, "Person", null]);
  expect(await stage.status()).toMatchObject({ misfits: { kind: 2, amount: 0, type: 2 } });
});

test.each([23.99, true])("a new column leaves the values of one that now takes another field, in which the row has %p", async (gross) => {
  using stage = await startTableStage();
  await stage.setColumns("n:decimal(12,2)");
  await stage.append({ n: 19.99, gross, m: 1 });
  await stage.flush();
  const before = await column(stage, "n");
  await stage.setColumns("n=gross:decimal(12,2)");
  await stage.setColumns("n=gross:decimal(12,2),m:long");
  await finish(stage);
  expect(before).not.toEqual([null]);
  expect([await column(stage, "n"), await column(stage, "m")]).toEqual([before, [1n]]);
  expect((await stage.status())?.misfits).toEqual({ n: 0, m: 0 });
});

test("no wider type is advised for a value from a column's earlier field, which a backfill could not bring back", async () => {
  using stage = await startTableStage();
  await stage.setColumns("n:decimal(12,2)");
  await stage.append({ n: 19.99 });
  await stage.flush();
  await stage.setColumns("n=gross:decimal(12,2)");
  await stage.setColumns("n=gross:long", true);
  await finish(stage);
  expect(await stage.status()).toMatchObject({ misfits: { n: 1 }, columnNotes: [{ column: "n", kind: "misfits", remedies: [] }] });
});
