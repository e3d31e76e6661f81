/** Lists the cluster's open Kafka transactions. */
import { Elysia } from "elysia";
import { ADMIN_ITEMS_MAX } from "../../../domain/limits.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { grantOf } from "../http/api-request.ts";
import { requires } from "../http/route-permissions.ts";
import { unavailable } from "../openapi/error-responses.ts";
import { response } from "../schemas/response-schema.ts";
import { TransactionsResponse } from "../schemas/transactions.ts";
import type { AdminService } from "../service/admin-service.ts";

const EXAMPLE: typeof TransactionsResponse.static = {
  transactions: [
    { transactionalId: "billing-1", state: "open", ageMs: 84, timeoutMs: 60_000, streams: ["/invoices"], groups: ["billing"] },
  ],
  transactionCount: 1,
  complete: true,
};

export function transactionRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] }).get("/admin/transactions", ({ request }) => list(source, grantOf(request)), {
    ...requires("cluster_read"),
    response: {
      200: response(TransactionsResponse, "The open transactions", EXAMPLE),
      503: unavailable("This node is not serving"),
    },
    detail: {
      summary: "List the open Kafka transactions",
      description: "Asks every coordinator. A token that is limited to some streams sees only the transactions that write to those alone.",
    },
  });
}

async function list(source: AdminService, grant: Grant | null): Promise<typeof TransactionsResponse.static> {
  const { transactions, isComplete } = await source.transactions();
  const visible = transactions.filter(
    ({ streams }) => grant?.isConfined !== true || (streams.length > 0 && streams.every((name) => grant.covers(name))),
  );
  // A group whose name begins with a slash belongs to that part of the namespace.
  const isVisible = (group: string): boolean => grant?.isConfined !== true || !group.startsWith("/") || grant.covers(group);
  return {
    transactions: visible
      .slice(0, ADMIN_ITEMS_MAX)
      .map((each) => ({ ...each, streams: [...each.streams], groups: each.groups.filter(isVisible) })),
    transactionCount: visible.length,
    complete: isComplete,
  };
}
