/**
 * The lease holder's background work, done in bounded rounds: expiring unowned streams, and abandoning prepared objects that
 * were never committed. `apply` rechecks both commands against the row's timestamp, so a stale or mistaken holder does no harm.
 */

import type { Command } from "../commands/command.ts";
import type { Proposal } from "../log/metadata.ts";
import type { StreamEntry } from "../state/entries.ts";
import { isBeingErased } from "../state/erasure.ts";
import type { MetadataState } from "../tables/state.ts";
import { MAINTENANCE_COMMANDS_PER_ROUND, PREPARED_OBJECT_GRACE_MS } from "./limits.ts";

/** Streams scanned in one maintenance round. */
export const MAINTENANCE_STREAMS_PER_ROUND = 20_000;

export interface MaintenanceOptions {
  readonly state: MetadataState;
  /** Nothing is proposed while this returns false, even in the middle of a round. */
  readonly isAllowed: () => boolean;
  /** No stream expires. @default false */
  readonly isRetentionPaused?: boolean;
  /** Such a stream is acquired instead, because only an owner asks for consent. @default no stream needs it */
  readonly needsConsentToExpire?: (entry: StreamEntry) => boolean;
  readonly databaseNowMs: () => number;
  /** Whether this node is using the stream. If so, `apply` would trust the expiry as the owner's, although the deadline has moved. */
  readonly isInUse: (streamId: number) => boolean;
  /** Blocks use of the stream until `applied` settles, for the same reason: this node's acquire may precede the expiry in the log. */
  readonly withhold: (streamId: number, applied: Promise<unknown>) => void;
  readonly propose: (command: Command) => Proposal;
}

export class Maintenance {
  readonly #options: MaintenanceOptions;
  /** Cursor of the incremental scan over the expiring streams. Null between scans, because an idle iterator retains old map contents. */
  #scan: Iterator<StreamEntry> | null = null;

  constructor(options: MaintenanceOptions) {
    this.#options = options;
  }

  /** Returns the number of commands applied. If it equals `MAINTENANCE_COMMANDS_PER_ROUND`, more work may remain. */
  async round(): Promise<number> {
    if (!this.#options.isAllowed()) {
      this.#scan = null;
      return 0;
    }
    const commands = [...this.#commands().take(MAINTENANCE_COMMANDS_PER_ROUND)];
    const proposals: Proposal[] = [];
    for (const command of commands) if (this.#options.isAllowed()) proposals.push(this.#propose(command));
    const outcomes = await Promise.all(proposals.map((proposal) => proposal.outcome));
    return outcomes.filter((outcome) => outcome.applied).length;
  }

  #propose(command: Command): Proposal {
    const proposal = this.#options.propose(command);
    if (command.type === "expire_stream") this.#options.withhold(command.streamId, proposal.outcome);
    return proposal;
  }

  /** Commands that the caller does not consume are generated again in a later round. */
  *#commands(): Generator<Command> {
    if (this.#options.isRetentionPaused !== true) yield* this.#dueStreams();
    yield* this.#abandonedObjects();
  }

  *#dueStreams(): Generator<Command> {
    const { state, databaseNowMs, isInUse, needsConsentToExpire } = this.#options;
    const nowMs = databaseNowMs();
    // The iterator stays valid across state changes, so the scan resumes where the last round stopped.
    this.#scan ??= state.expiringStreams()[Symbol.iterator]();
    for (let seen = 0; seen < MAINTENANCE_STREAMS_PER_ROUND; seen++) {
      const step = this.#scan.next();
      if (step.done) {
        this.#scan = null;
        return;
      }
      const entry = step.value;
      if (state.ownerOf(entry) !== null || isInUse(entry.streamId) || isBeingErased(entry)) continue;
      const deadlineMs = state.unownedDeadlineMs(entry);
      if (deadlineMs === null || nowMs < deadlineMs) continue;
      if (needsConsentToExpire?.(entry) === true) yield { type: "acquire_expired_stream", streamId: entry.streamId };
      else yield { type: "expire_stream", streamId: entry.streamId, deadlineMs };
    }
  }

  /** One command per object, so that an object committed in the meantime does not block the others. */
  *#abandonedObjects(): Generator<Command> {
    const { state, databaseNowMs } = this.#options;
    const nowMs = databaseNowMs();
    for (const entry of state.preparedObjects()) {
      if (nowMs >= entry.preparedUntilMs + PREPARED_OBJECT_GRACE_MS) yield { type: "destroy_objects", objectIds: [entry.objectId] };
    }
  }
}
