import { expect, test } from "bun:test";
import { History, type LoggedRecord } from "./history.ts";

const logOf = (...numbers: number[]): LoggedRecord[] => numbers.map((number, offset) => ({ offset, key: "k", value: `1.${number}` }));

function checkLog(acknowledged: readonly LoggedRecord[], log: readonly LoggedRecord[]): string[] {
  const history = new History(1);
  for (const record of acknowledged) history.accept("p", { name: "producer_send_success", timestamp: 0, partition: 0, ...record });
  return history.partitions.flatMap((partition) => partition.checkLog(log));
}

/** Consumer `a` commits offset 2 at time 10. Consumer `b` is assigned the partition at `assignedMs`, and receives `offsets`. */
function checkDeliveries(assignedMs: number, ...offsets: number[]): string[] {
  const history = new History(1);
  const deliver = (client: string, timestamp: number, delivered: readonly number[]) => {
    history.accept(client, { name: "partitions_assigned", timestamp, partitions: [{ partition: 0 }] });
    for (const offset of delivered)
      history.accept(client, { name: "record_data", timestamp, partition: 0, offset, key: "k", value: `1.${offset}` });
  };
  deliver("a", 0, [0, 1]);
  deliver("b", assignedMs, offsets);
  history.accept("a", { name: "offsets_committed", timestamp: 10, success: true, offsets: [{ partition: 0, offset: 2 }] });
  return history.partitions.flatMap((partition) => partition.checkDeliveries(logOf(0, 1, 2, 3)));
}

test("a lost, doubled or reordered record is reported", () => {
  expect(checkLog(logOf(0, 1), logOf(0, 1))).toEqual([]);
  expect(checkLog(logOf(0, 1), logOf(0))).toContain("k=1.1 was acknowledged at offset 1, where the log has nothing");
  expect(checkLog(logOf(0, 1), logOf(0, 1, 1))).toEqual(["2 records were acknowledged, but the log has 3", "offset 2 has 1.1 after 1.1"]);
  expect(checkLog(logOf(1, 0), logOf(1, 0))).toEqual(["offset 1 has 1.0 after 1.1"]);
});

test("a record may repeat only until its commit is seen, and none may be skipped", () => {
  expect(checkDeliveries(9, 1, 2, 3)).toEqual([]);
  expect(checkDeliveries(11, 1, 2, 3)).toEqual(["b started at offset 1 after 2 was committed"]);
  expect(checkDeliveries(11, 3)).toEqual(["offset 2 was never delivered"]);
  expect(checkDeliveries(11, 2, 3, 2)).toEqual(["b got offset 2 instead of 4"]);
});
