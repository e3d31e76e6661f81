/** Deletes streams that are past their deadline, whether or not they have a session. */

import { PicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { isBeingErased } from "../../../metadata/state/erasure.ts";
import type { StreamSession } from "../sessions/session.ts";
import type { SessionTable } from "../sessions/session-table.ts";
import type { SessionChanges } from "./session-changes.ts";

export interface StreamExpirerDeps {
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly table: SessionTable;
  readonly changes: SessionChanges;
  /** The current deadline of a stream that this node owns, or null if it has none. */
  readonly deadlineMs: (streamId: number) => number | null;
}

export class StreamExpirer {
  constructor(private readonly deps: StreamExpirerDeps) {}

  async expireById(streamId: number): Promise<void> {
    const { table, metadata, log } = this.deps;
    const session = table.byId(streamId);
    if (session !== undefined) {
      await this.expire(session);
      return;
    }
    const deadlineMs = this.deps.deadlineMs(streamId);
    // A stream that is being opened is checked once it is open, and one that may be leaving this node once the outcome is known.
    if (deadlineMs === null || table.isNeeded(streamId) || table.isWithheld(streamId)) return;
    if (isBeingErased(metadata.view.streamById(streamId) ?? {})) return;
    const { outcome } = metadata.propose({ type: "expire_stream", streamId, deadlineMs });
    table.withhold(streamId, outcome);
    await outcome.catch((error) => log.debug("failed to delete an expired stream", { streamId, error }));
  }

  /** Proposes to expire the stream. Returns true if it has not expired according to the database's clock, or waits for an erasure. */
  async expire(session: StreamSession): Promise<boolean> {
    const { changes, metadata, log } = this.deps;
    if (session.frozen !== null) {
      await session.frozen;
      return false;
    }
    const { deadlineMs } = session;
    if (deadlineMs === null || isBeingErased(metadata.view.streamById(session.streamId) ?? {})) return true;
    try {
      const outcome = await changes.change(session, { type: "expire_stream", streamId: session.streamId, deadlineMs });
      if (outcome.applied || outcome.code !== "not_due") return false;
      // `apply` may use a later deadline than the session started with, if the previous owner's registration has ended since.
      session.extendDeadline(metadata.view.unownedDeadlineMs(session.entry) ?? deadlineMs);
      return true;
    } catch (error) {
      if (!(error instanceof PicoError)) throw error;
      log.debug("failed to delete an expired stream", { stream: session.entry.name, error });
      return false;
    }
  }
}
