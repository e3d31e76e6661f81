/** What a fair queue stores. */
import { expect, test } from "bun:test";
import { QUEUE_RECORD } from "../../../../../src/services/queues/state/format/record-format.ts";

/** If this has to change, the format needs a new version. */
const URGENT_ENTRY = '{"entries":[[7,10,2,0,0,0,0,0,900,-33,null,800,{"priority":5}]]}';

test("an entry's key and priority are read and written as in the golden text", () => {
  const record = QUEUE_RECORD.decode(JSON.parse(URGENT_ENTRY));
  expect(record.entries).toMatchObject([{ kind: "waiting", count: 2, slotKey: 33, traits: { priority: 5 } }]);
  expect(JSON.stringify(QUEUE_RECORD.encode(record))).toBe(URGENT_ENTRY);
});
