/** The handlers of all APIs. The listener announces exactly these, and those of the handshake. */
import { clusterHandlers } from "../cluster/handlers.ts";
import { dataHandlers } from "../data/handlers.ts";
import { fetchHandlers } from "../fetch/fetch.ts";
import { groupHandlers } from "../groups/handlers.ts";
import type { Handlers, KafkaContext } from "../handler.ts";
import { transactionHandlers } from "../transactions/handlers.ts";

const TABLES: readonly ((context: KafkaContext) => Handlers)[] = [
  // Metadata, and the administration of topics.
  clusterHandlers,
  // Records and their offsets.
  dataHandlers,
  fetchHandlers,
  // Consumer groups and their offsets.
  groupHandlers,
  // Producer ids and transactions.
  transactionHandlers,
];

export function createHandlers(context: KafkaContext): Handlers {
  return Object.assign({}, ...TABLES.map((table) => table(context)));
}
