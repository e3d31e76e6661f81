/**
 * Exports the same orders as JSON, Avro and Protobuf to tables with the same ten columns, and compares the node's CPU time.
 *
 *   bun bench/files/decoding.ts [--records 300000] [--rounds 3] [--source]
 *
 * The records are appended first, so only the export is measured. A backfill of each table follows. Each figure is the best round's.
 */
import { parseArgs } from "node:util";
import protobuf from "protobufjs";
import { PicoClient } from "../../src/client/index.ts";
import { MIB } from "../../src/lib/units.ts";
import { readColumns } from "../../src/services/export/formats/column-list.ts";
import { avroRecord, FakeRegistry, framed } from "../../test/services/schemas/fake-registry.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { renderTable } from "../lib/report.ts";

/** More than a row group, so that repetition does not help the compression. */
const DISTINCT_RECORDS = 20_000;
const BATCH_RECORDS = 1000;
const COLUMNS = readColumns(
  "id:string,customer:string,total:double,at:timestamp,paidAt:timestamp,user.id:long,user.country:string,quantity:long,gift:boolean,tags:json",
);
const PROTO = `syntax = "proto3";
  message Order { string id = 1; string customer = 2; double total = 3; int64 at = 4; int64 paidAt = 5; User user = 6; int32 quantity = 7;
    bool gift = 8; repeated string tags = 9; }
  message User { int64 id = 1; string country = 2; }`;
const AVRO = avroRecord("Order", {
  id: "string",
  customer: "string",
  total: "double",
  at: { type: "long", logicalType: "timestamp-millis" },
  paidAt: "long",
  user: avroRecord("User", { id: "long", country: "string" }),
  quantity: "int",
  gift: "boolean",
  tags: { type: "array", items: "string" },
});

const { values } = parseArgs({
  options: {
    records: { type: "string", default: "300000" },
    rounds: { type: "string", default: "3" },
    source: { type: "boolean", default: false },
  },
});
const registry = new FakeRegistry();
const [avroId, protoId] = [registry.add(AVRO), registry.add(PROTO)];
const message = protobuf.parse(PROTO).root.lookupType("Order");
const orders = Array.from({ length: DISTINCT_RECORDS }, randomOrder);
const formats = Object.entries({
  JSON: orders.map((order) => Buffer.from(JSON.stringify({ ...order, at: new Date(order.at) }))),
  Avro: orders.map(({ id, customer, total, at, paidAt, user, quantity, gift, tags }) =>
    framed(
      avroId,
      id,
      customer,
      Buffer.from(Float64Array.of(total).buffer),
      at,
      paidAt,
      user.id,
      user.country,
      quantity,
      [Number(gift)],
      1,
      ...tags,
      0,
    ),
  ),
  Protobuf: orders.map((order) => framed(protoId, 0, message.encode(order).finish())),
}).map(([name, bodies]) => ({ name, bodies, exportUs: Infinity, backfillUs: Infinity }));

using listener = registry.listen();
const flags = ["--schema-registry", listener.url.origin, "--wal-upload-interval-ms", "500"];
await using cluster = await LocalCluster.start({ nodeCount: 1, fromSource: values.source, flags });
const { pico, server } = cluster.first;
let peakBytes = 0;
for (let round = 0; round < Number(values.rounds); round++) {
  for (const format of formats) {
    const topic = new PicoClient({ url: pico }).stream(`/${format.name}-${round}`);
    await topic.create({ valueFormat: format.name === "JSON" ? null : "registry" });
    for (let count = 0; count < Number(values.records); count += BATCH_RECORDS) {
      const bodies = format.bodies.slice(count % DISTINCT_RECORDS).slice(0, BATCH_RECORDS);
      await topic.append(bodies.map((body, at) => ({ key: `c${at}`, body })));
    }
    await Bun.sleep(2000);
    const measure = async (backfill: boolean): Promise<number> => {
      const startSeconds = server.cpuSeconds();
      let { filesStatus } = await topic.updateSettings({ files: "iceberg", filesIntervalMs: 1000, columns: COLUMNS, backfill });
      for (; filesStatus?.lagRecords !== 0 || filesStatus.backfill; { filesStatus } = await topic.settings()) {
        peakBytes = Math.max(peakBytes, server.residentBytes());
        await Bun.sleep(500);
      }
      if (Object.values(filesStatus.misfits ?? {}).some(Boolean)) throw new Error(`${format.name} has misfits`);
      return ((server.cpuSeconds() - startSeconds) * 1e6) / Number(values.records);
    };
    format.exportUs = Math.min(format.exportUs, await measure(false));
    format.backfillUs = Math.min(format.backfillUs, await measure(true));
    await topic.delete();
  }
}
const jsonUs = formats[0]?.exportUs ?? 0;
const rows = formats.map(({ name, exportUs, backfillUs }) => [
  name,
  exportUs.toFixed(1),
  (jsonUs / exportUs).toFixed(2),
  backfillUs.toFixed(1),
]);
console.log(renderTable([["format", "export, CPU µs/record", "share of JSON's rate", "backfill, CPU µs/record"], ...rows]));
console.log(`peak memory: ${Math.round(peakBytes / MIB)} MiB`);

function randomOrder() {
  const number = Math.floor(Math.random() * 1e9);
  const at = Date.UTC(2030, 0, 1) + number;
  const user = { id: number, country: ["de", "fr", "us"][number % 3] ?? "" };
  const details = { user, quantity: number % 10, gift: number % 2 === 0, tags: [`t${number % 50}`] };
  return { id: crypto.randomUUID(), customer: `c${number % 10_000}`, total: Math.random() * 100, at, paidAt: at, ...details };
}
