/** The APIs of producer ids and transactions, and the search for a coordinator. */
import { GroupCall } from "../groups/group-call.ts";
import type { Call, Handlers, KafkaContext } from "../handler.ts";
import { describeProducers, describeTransactions, listTransactions, writeTxnMarkers } from "./administration.ts";
import { findCoordinator } from "./find-coordinator.ts";
import { txnOffsetCommit } from "./offsets.ts";
import { addOffsetsToTxn, addPartitionsToTxn, endTxn, initProducerId } from "./producers.ts";
import { TransactionCall } from "./transaction-call.ts";

export function transactionHandlers(context: KafkaContext): Handlers {
  const callOf = (call: Call) => new TransactionCall(context, call);
  return {
    FindCoordinator: (request, call) => findCoordinator(request, new GroupCall(context, call, "view")),
    InitProducerId: (request, call) => initProducerId(request, callOf(call)),
    AddPartitionsToTxn: (request, call) => addPartitionsToTxn(request, callOf(call)),
    AddOffsetsToTxn: (request, call) => addOffsetsToTxn(request, callOf(call)),
    TxnOffsetCommit: (request, call) => txnOffsetCommit(request, callOf(call)),
    EndTxn: (request, call) => endTxn(request, callOf(call)),
    ListTransactions: ({ body }, call) => listTransactions(body, callOf(call)),
    DescribeTransactions: ({ body }, call) => describeTransactions(body, callOf(call)),
    DescribeProducers: ({ body }, call) => describeProducers(body, callOf(call)),
    WriteTxnMarkers: ({ body }, call) => writeTxnMarkers(body, callOf(call)),
  };
}
