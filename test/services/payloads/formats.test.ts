/** Pins the stored bytes of everything that payloads add, except their commands. */
import { expect, test } from "bun:test";
import { decodeClaimCheck, encodeClaimCheck, pathOfClaimCheck } from "../../../src/domain/claim-check.ts";
import { decodeFooter } from "../../../src/engine/objects/format.ts";
import type { NewRecord } from "../../../src/engine/records/record.ts";
import { encodeRecordBatch, mergeRecordBatches } from "../../../src/engine/records/record-batch.ts";
import { RecordBatchView } from "../../../src/engine/records/record-batch-view.ts";
import { ByteWriter } from "../../../src/lib/bytes.ts";
import { parsePayloadKey, payloadKey } from "../../../src/metadata/state/payload-key.ts";
import { firstOpenPeriod, firstPeriodAfter, windowOf } from "../../../src/metadata/state/payload-scope.ts";
import { decodeRow, encodeRowValue } from "../../../src/metadata/state/state-format.ts";
import { PayloadCluster } from "./payload-cluster.ts";

const PLAIN: NewRecord = { key: null, headers: [], body: Uint8Array.of(0x62) };
const REFERENCE: NewRecord = { ...PLAIN, isReference: true };

function batchOf(baseOffset: number, records: readonly NewRecord[]): RecordBatchView {
  const out = new ByteWriter();
  encodeRecordBatch(out, baseOffset, 2, records);
  return new RecordBatchView(out.copy());
}

test("the row of a scope", () => {
  const row = { kind: "payloads", entry: { scopeId: 7, lastPeriod: 5, closedBelow: 4, sweptBelow: 3 } } as const;
  expect(encodeRowValue(row).toHex()).toBe("01050403");
  expect(decodeRow("p7", Uint8Array.fromHex("01050403"))).toEqual(row);
});

test("the window of a period", () => {
  const { startMs, endMs } = windowOf(10);
  expect([startMs, endMs]).toEqual([35_400_000, 43_200_000]);
  expect([firstOpenPeriod(endMs - 1), firstOpenPeriod(endMs)]).toEqual([10, 11]);
  expect([firstPeriodAfter(startMs - 1), firstPeriodAfter(startMs)]).toEqual([10, 11]);
});

test("the key and the claim check", () => {
  const name = { scopeId: 7, period: 472_222, random: "a".repeat(32), sha256: "b".repeat(64) };
  const path = `7/00472222/${name.random}-${name.sha256}`;
  expect(payloadKey("c", name)).toBe(`c/payloads/${path}`);
  expect(parsePayloadKey("c", `c/payloads/${path}`)).toEqual(name);
  expect(parsePayloadKey("c", `c/payloads/0${path}`)).toBeNull();
  const body = encodeClaimCheck(path, 5, name.sha256, "a/b");
  expect(new TextDecoder().decode(body)).toBe(
    `{"payload":{"size":5,"sha256":"${name.sha256}","contentType":"a/b","url":"/_sys/payloads/${path}?type=a%2Fb"}}`,
  );
  expect(pathOfClaimCheck(decodeClaimCheck(body))).toBe(path);
});

test("a batch with a reference", () => {
  const header = "0000002802" + "0000000000000001" + "00000002" + "0000000000000002" + "00000009";
  expect(batchOf(1, [PLAIN, REFERENCE]).bytes.toHex()).toBe(`${header}00020000${"0002008004"}6262`);
});

test("a merge keeps the mark on references and on no other record", () => {
  const crowded = { ...PLAIN, headers: Array.from({ length: 256 }, () => ({ name: "h", value: null })) };
  const out = new ByteWriter();
  mergeRecordBatches(out, [batchOf(0, [PLAIN]), batchOf(1, [{ ...crowded, isReference: true }, PLAIN]), batchOf(3, [crowded])]);
  const merged = [...new RecordBatchView(out.copy()).records()];
  expect(merged.map(({ isReference = false, headers }) => [isReference, headers.length])).toEqual([
    [false, 0],
    [true, 256],
    [false, 0],
    [false, 256],
  ]);
});

test("a data object gets a later version only with a reference", async () => {
  await using cluster = new PayloadCluster();
  const node = await cluster.start();
  await node.create("/s");
  const newest = async (prefix: string, known: readonly string[]): Promise<Uint8Array> => {
    const key = (await cluster.store.keys(prefix)).findLast((found) => !known.includes(found));
    return (await cluster.store.read(key ?? "none")) ?? new Uint8Array(0);
  };
  const versionAfter = async (write: () => Promise<unknown>): Promise<number | undefined> => {
    const known = await cluster.store.keys();
    await write();
    await node.core.engine.uploadNow();
    const object = await newest("c/data/", known);
    expect(decodeFooter(object, "test").footer.recordCount).toBe(1);
    return object.at(-13);
  };
  expect(await versionAfter(() => node.appendBatch("/s", [{ key: "k", body: "inline" }]))).toBe(1);
  // A reference alone needs an object of version 2, but its block is also compressed.
  expect(await versionAfter(() => node.store("/s", "large"))).toBe(4);
});
