/** `pico admin transactions`: the cluster's open Kafka transactions. */
import { formatCount } from "../../lib/format-count.ts";
import type { TransactionsResponse } from "../../node/admin/schemas/transactions.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { textOrDash } from "../output/text-or-dash.ts";
import { AdminClient } from "./client.ts";
import { printReply } from "./output.ts";

export const ADMIN_TRANSACTIONS_COMMAND: CommandDefinition = {
  name: "transactions",
  summary: "list the open Kafka transactions",
  description: [
    "Prints their number and the oldest one's age, and then one line per transaction, oldest first. Readers of a partition wait at the " +
      "first record of its oldest open transaction. Exits with 1 if a coordinator did not respond.",
  ],
  operands: [],
  flags: [],
  isClient: false,
  examples: [{ line: "pico admin transactions", description: "find the transaction that holds up a reader" }],
  async run(call) {
    const reply = await (await AdminClient.of(call)).transactions();
    const { transactions, transactionCount, complete } = reply.body;
    await printReply(call, reply, () => [
      `open=${transactionCount} oldestAgeMs=${transactions[0]?.ageMs ?? "-"}`,
      ...transactions.map(describe),
    ]);
    if (transactionCount > transactions.length)
      call.self.errors.write(`pico: there are ${formatCount(transactionCount - transactions.length, "more transaction")}\n`);
    if (!complete) call.self.errors.write("pico: a coordinator did not respond, so transactions may be missing; see pico admin nodes\n");
    return complete ? 0 : 1;
  },
};

function describe(transaction: (typeof TransactionsResponse.static)["transactions"][number]): string {
  const { transactionalId, state, ageMs, timeoutMs, streams, groups } = transaction;
  const participants = `streams=${textOrDash(streams.join())} groups=${textOrDash(groups.join())}`;
  return `id=${JSON.stringify(transactionalId)} state=${state} ageMs=${ageMs} timeoutMs=${timeoutMs} ${participants}`;
}
