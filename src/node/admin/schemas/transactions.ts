/** The response of `/admin/transactions`. */
import { Type as t } from "@sinclair/typebox";
import { ADMIN_ITEMS_MAX } from "../../../domain/limits.ts";
import { Count, OneOf } from "../../../wire/schemas/parts.ts";

const Transaction = t.Object({
  transactionalId: t.String({ description: "The producer's `transactional.id`, after any automatic prefix of its token" }),
  state: OneOf(["open", "committing", "aborting"], "A decided transaction is listed until all its partitions and groups have the decision"),
  ageMs: Count("Time since the transaction began"),
  timeoutMs: Count("The age at which it is aborted if it is still open"),
  streams: t.Array(t.String(), { description: "The streams and topics that it writes to" }),
  groups: t.Array(t.String(), { description: "The groups for which it commits offsets" }),
});

export const TransactionsResponse = t.Object(
  {
    transactions: t.Array(Transaction, { description: `The oldest first, at most ${ADMIN_ITEMS_MAX}` }),
    transactionCount: Count("Includes those that are not listed"),
    complete: t.Boolean({ description: "False if a coordinator did not respond, so that transactions may be missing" }),
  },
  { $id: "Transactions" },
);
