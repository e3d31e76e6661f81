/** A page that borrows memory must not read or decompress the same blocks again and again, because its loan would keep every copy. */
import { expect, spyOn, test } from "bun:test";
import { inlineCodec } from "../../../src/engine/objects/block-codec.ts";
import { Loan } from "../../../src/lib/buffer-pool.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { create, NodeGroup } from "../../services/ownership/node-group.ts";
import { FaultyStore } from "../../support/faulty-store.ts";
import { settled } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { TransactionWriter } from "../../support/transaction-writer.ts";

const RECORD_BYTES = 4 * KIB;
const COMMITTED_COUNT = 200;
const STORED_BYTES = 2 * COMMITTED_COUNT * RECORD_BYTES;

/** A stream in which every other record is aborted, and which is only in a local store. */
async function start({ isCompressible = true, blockCacheBytes = 32 * MIB } = {}) {
  const store = Object.assign(new FaultyStore(), { isLocal: true });
  const group = new NodeGroup(() => store);
  const first = await group.start(1);
  await create(first, "/s");
  const random = new SeededRandom(1);
  const [committed, aborted] = [1n, 2n].map((producerId) => new TransactionWriter(first.streams, "/s", producerId));
  using compress = spyOn(inlineCodec, "compress");
  if (!isCompressible) compress.mockImplementation(async (block) => random.bytes(block.length));
  for (let count = 0; count < COMMITTED_COUNT; count++) {
    for (const writer of [committed, aborted]) await settled(writer.send("x".repeat(RECORD_BYTES)));
  }
  await settled(Promise.all([committed.commit(), aborted.abort()]));
  await settled(first.engine.uploadNow());
  const stopping = first.stop();
  await group.until("the node has stopped", () => Bun.peek.status(stopping) !== "pending");
  const node = await group.start(1, { blockCacheBytes });

  async function countRecords(request) {
    let recordCount = 0;
    for (let from = 0, isUpToDate = false; !isUpToDate; ) {
      const loan = node.engine.buffers.openLoan();
      const page = await settled(Promise.resolve(node.streams.read({ name: "/s", from, recordsMax: 0, loan, ...request })));
      recordCount += page.recordCount;
      from = page.next;
      isUpToDate = page.isUpToDate;
      loan.release();
    }
    return recordCount;
  }
  return { countRecords, [Symbol.dispose]: () => group[Symbol.dispose]() };
}

test.each([
  ["between aborted records", { bytesMax: MIB }],
  ["in small pages", { bytesMax: 2 * RECORD_BYTES, isUncommitted: true }],
])(
  "a scan %s decompresses each block only a few times",
  async (_, request) => {
    using site = await start();
    using decompress = spyOn(inlineCodec, "decompress");
    expect(await site.countRecords({ ...request, isScan: true })).toBe(("isUncommitted" in request ? 2 : 1) * COMMITTED_COUNT);
    const decompressedBytes = decompress.mock.calls.reduce((sum, [, bytes]) => sum + bytes, 0);
    expect(decompressedBytes).toBeWithin(STORED_BYTES, 3 * STORED_BYTES);
  },
  120_000,
);

test("a page between aborted records borrows little, even if the block cache cannot hold its blocks", async () => {
  using site = await start({ isCompressible: false, blockCacheBytes: 512 * KIB });
  using fill = spyOn(Loan.prototype, "fill");
  expect(await site.countRecords({ bytesMax: MIB })).toBe(COMMITTED_COUNT);
  expect(fill.mock.calls.reduce((sum, [bytes]) => sum + bytes, 0)).toBeWithin(1, 2 * STORED_BYTES);
}, 120_000);
