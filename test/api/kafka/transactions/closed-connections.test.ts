/** Requests whose connections close while their transaction's coordinator is loading, as it does after a failover. */
import { expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { Connection } from "../../../../src/api/kafka/server/connection.ts";
import { CoordinatorHost } from "../../../../src/services/coordination/coordinator-host.ts";
import { Coordinator } from "../../../../src/services/transactions/coordinator.ts";
import { coordinatorStreamOf } from "../../../../src/services/transactions/coordinator-table.ts";
import { eventually } from "../../../support/eventually.ts";
import { startKafkaNode } from "../support/nodes.ts";
import { GROUP, RawProducer, TOPIC } from "./producer.ts";

setDefaultTimeout(180_000);

function forceAbort({ coordinator, producerId, producerEpoch }: RawProducer): Promise<unknown> {
  const marker = { producerId, producerEpoch, transactionResult: false, topics: [{ name: TOPIC, partitionIndexes: [0] }] };
  return coordinator.request("WriteTxnMarkers", 1, { markers: [marker] });
}

/** Each row has the method of the coordinator that the request calls. */
const REQUESTS: [string, "init" | "add" | "endTransaction" | "outcomeOf", (producer: RawProducer) => Promise<unknown>][] = [
  ["InitProducerId", "init", (producer) => producer.init()],
  ["AddPartitionsToTxn", "add", (producer) => producer.add([1])],
  ["AddOffsetsToTxn", "add", ({ coordinator, identity }) => coordinator.request("AddOffsetsToTxn", 3, { ...identity, groupId: GROUP })],
  ["Produce", "add", (producer) => producer.produce("late", 1)],
  ["TxnOffsetCommit", "add", (producer) => producer.sendOffset(1)],
  ["EndTxn", "endTransaction", (producer) => producer.end("commit")],
  ["WriteTxnMarkers", "outcomeOf", forceAbort],
];

test.each(REQUESTS)("%s does not run once its connection has closed", async (_, method, request) => {
  await using node = await startKafkaNode();
  const producer = new RawProducer(await node.connect(), 2);
  const other = await node.connect();
  await other.request("CreateTopics", 7, { topics: [{ name: TOPIC, numPartitions: 2, replicationFactor: 1 }] });
  expect([await producer.init(), await producer.send("first")]).toEqual(["NONE", "NONE"]);

  const loading = Promise.withResolvers<void>();
  const loaded = Promise.withResolvers<void>();
  const { get } = CoordinatorHost.prototype;
  using _load = spyOn(CoordinatorHost.prototype, "get").mockImplementation(async function (this: CoordinatorHost<never>, name: string) {
    if (name === coordinatorStreamOf(producer.transactionalId)) {
      loading.resolve();
      await loaded.promise;
    }
    return get.call(this, name);
  });
  using closes = spyOn(Connection.prototype, "onClose");
  using calls = spyOn(Coordinator.prototype, method);
  const response = request(producer).catch(() => "closed");
  await loading.promise;
  producer.coordinator[Symbol.dispose]();
  await eventually("the node has seen the connection close", async () => closes.mock.calls.length > 0);
  loaded.resolve();

  const { transactionStates } = await other.request("DescribeTransactions", 0, { transactionalIds: [producer.transactionalId] });
  expect([await response, transactionStates[0]?.transactionState]).toEqual(["closed", "Ongoing"]);
  // The node also asks for the outcomes of overdue transactions, but never to abort them.
  expect(calls.mock.calls.filter(([, abortsOpen]) => abortsOpen !== false)).toEqual([]);
});
