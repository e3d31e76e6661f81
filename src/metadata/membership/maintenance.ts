/**
 * What the lease holder does in the background, a bounded piece a round: it expires streams that nobody
 * owns, and gives up prepared objects whose uploader never committed them. Both are commands that apply
 * checks again by the row's own time, so a holder that is late, or wrong, changes nothing.
 */
import type { Command } from "../commands/command.ts";
import type { Proposal } from "../log/metadata.ts";
import type { StreamEntry } from "../state/entries.ts";
import type { MetadataState } from "../state/state.ts";
import { MAINTENANCE_COMMANDS_PER_ROUND, PREPARED_OBJECT_GRACE_MS } from "./limits.ts";

/** Streams examined in one maintenance round. */
export const MAINTENANCE_STREAMS_PER_ROUND = 20_000;

export interface MaintenanceOptions {
  readonly state: MetadataState;
  /** False: nothing is proposed, also in the middle of a round. */
  readonly isAllowed: () => boolean;
  readonly databaseNowMs: () => number;
  /** By this node. Apply would take the expiry for the word of the owner, whose deadline has moved since. */
  readonly isInUse: (streamId: number) => boolean;
  /** For the same reason the stream must not come into use until `applied` settles: an acquire of this node may be ahead in the log. */
  readonly withhold: (streamId: number, applied: Promise<unknown>) => void;
  readonly propose: (command: Command) => Proposal;
}

export class Maintenance {
  readonly #options: MaintenanceOptions;
  /** Walks over all streams, a piece a round; null between two walks. One that is left standing keeps whatever was in the map since. */
  #walk: Iterator<StreamEntry> | null = null;

  constructor(options: MaintenanceOptions) {
    this.#options = options;
  }

  /** Returns how many commands it proposed and saw applied; where that is `MAINTENANCE_COMMANDS_PER_ROUND`, more may wait. */
  async round(): Promise<number> {
    if (!this.#options.isAllowed()) {
      this.#walk = null;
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

  /** Whoever takes only some of them finds the others in the next round. */
  *#commands(): Generator<Command> {
    yield* this.#dueStreams();
    yield* this.#abandonedObjects();
  }

  *#dueStreams(): Generator<Command> {
    const { state, databaseNowMs, isInUse } = this.#options;
    const nowMs = databaseNowMs();
    // The iterator survives changes of the state, so a walk can go on where the last round left it.
    this.#walk ??= state.streams()[Symbol.iterator]();
    for (let seen = 0; seen < MAINTENANCE_STREAMS_PER_ROUND; seen++) {
      const step = this.#walk.next();
      if (step.done) {
        this.#walk = null;
        return;
      }
      const entry = step.value;
      if (entry.isDeleted || (entry.settings.ttlSeconds === null && entry.settings.expiresAtMs === null)) continue;
      if (state.ownerOf(entry) !== null || isInUse(entry.streamId)) continue;
      const deadlineMs = state.unownedDeadlineMs(entry);
      if (deadlineMs !== null && nowMs >= deadlineMs) yield { type: "expire_stream", streamId: entry.streamId, deadlineMs };
    }
  }

  /** One command an object: a neighbour that was committed meanwhile must not keep it. */
  *#abandonedObjects(): Generator<Command> {
    const { state, databaseNowMs } = this.#options;
    const nowMs = databaseNowMs();
    for (const entry of state.preparedObjects()) {
      if (nowMs >= entry.preparedUntilMs + PREPARED_OBJECT_GRACE_MS) yield { type: "destroy_objects", objectIds: [entry.objectId] };
    }
  }
}
