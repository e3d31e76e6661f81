/**
 * Which commits their producers are known to have seen, in version 1 of the protocol.
 *
 * There, an abort that follows a commit has two meanings. The producer may have lost the commit's response, and must not be told that
 * the transaction was aborted. Or it may be aborting its next transaction, which an outage has kept from beginning. A request to add a
 * participant shows that it is the second, even if that request fails.
 *
 * This belongs to the node and not to a coordinator, because a coordinator ends when a write fails.
 */

import { TRANSACTIONAL_IDS_MAX } from "../../domain/limits.ts";
import { LruMap } from "../../lib/collections/lru-map.ts";
import type { Producer, TransactionEntry } from "./record-format.ts";
import { identityOf, isSame, type ProducerRequest } from "./rules.ts";

interface LatestCommit extends Producer {
  /** The transaction's number. */
  readonly number: number;
  /** The newest connection that has committed. A request on an older one may have been sent before the commit. */
  readonly connectionNumber: number;
  isSeen: boolean;
}

export class SeenCommits {
  readonly #byId = new LruMap<string, LatestCommit>(TRANSACTIONAL_IDS_MAX);

  noteCommit(entry: TransactionEntry, connectionNumber: number): void {
    this.#byId.set(entry.id, {
      ...identityOf(entry),
      number: entry.number,
      connectionNumber: Math.max(connectionNumber, this.#byId.get(entry.id)?.connectionNumber ?? 0),
      isSeen: this.includes(entry),
    });
  }

  /** Call it when a request to add a participant arrives, before anything can fail. */
  noteAdd(request: ProducerRequest, connectionNumber: number): void {
    const latest = this.#byId.get(request.id);
    if (latest !== undefined && isSame(latest, request) && connectionNumber >= latest.connectionNumber) latest.isSeen = true;
  }

  /** Whether the producer has gone on from the commit of the entry's latest transaction. */
  includes(entry: TransactionEntry): boolean {
    const latest = this.#byId.get(entry.id);
    return latest?.isSeen === true && latest.number === entry.number && isSame(latest, entry);
  }
}
