/** What the actors of the streams with transactions share. */
import { utf8Decoder } from "../../../../src/lib/bytes.ts";
import type { ReadPage } from "../../../../src/services/streams/stream-service.ts";
import type { SeenPage, TransactionChecker } from "../../checkers/transaction-checker.ts";
import type { TransactionOffsetChecker } from "../../checkers/transaction-offset-checker.ts";
import type { Client } from "../../clients/client.ts";
import type { Stage } from "../../clients/stage.ts";
import { KAFKA_TOPIC } from "../kafka/kafka-stage.ts";

/** They belong to the transaction checker, not to the model of plain streams, and are never deleted. */
export const TRANSACTION_TOPICS: readonly string[] = ["a", "b", "c"].map((suffix) => `${KAFKA_TOPIC}-transactions-${suffix}`);

export const TRANSACTION_GROUPS: readonly string[] = ["transactional-x", "transactional-y"];

export interface TransactionStage {
  readonly stage: Stage;
  readonly client: Client;
  readonly checker: TransactionChecker;
  readonly offsets: TransactionOffsetChecker;
  /** The topics that exist. */
  readonly topics: string[];
  /** They get no records of their own. */
  readonly forks: { readonly name: string; readonly topic: string }[];
}

export function seenIn({ from, next, slices }: ReadPage): SeenPage {
  const labels = new Map<number, string>();
  for (const slice of slices) {
    const cursor = slice.batch.cursorAt(slice.from);
    do labels.set(cursor.offset, utf8Decoder.decode(cursor.body() ?? undefined).split(" ")[0] ?? "");
    while (cursor.offset + 1 < slice.to && cursor.next());
  }
  return { from, next, labels };
}
