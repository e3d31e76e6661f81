/**
 * Keeps sessions in step with the commands that change their streams.
 *
 * A delete, trim, expiry, release or reshape changes a stream's owner or contents through a command. The session is frozen from
 * the moment the command is proposed. Requests wait, for a bounded time, until this node has applied the outcome, so no response
 * is based on state that the command may already have changed. Retention is the exception (`../retention/trimmer.ts`).
 */

import { sameRegistration } from "../../../domain/identity/registration.ts";
import type { Engine } from "../../../engine/engine.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { Command, Outcome } from "../../../metadata/commands/command.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import type { Metadata, Proposal } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { StreamSession } from "../sessions/session.ts";
import type { SessionTable } from "../sessions/session-table.ts";

export interface SessionChangesDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly engine: Engine;
  readonly table: SessionTable;
  readonly isOurs: (entry: StreamEntry) => boolean;
  /** The stream is deleted or has left this node. */
  readonly forget: (streamId: number) => void;
}

export class SessionChanges {
  constructor(private readonly deps: SessionChangesDeps) {}

  /** Proposes a command and freezes the session until its outcome is applied. The caller waits for a bounded time only. */
  change(session: StreamSession, command: Command): Promise<Outcome> {
    const proposal = this.deps.metadata.propose(command);
    this.#freeze([session], this.#whenDecided([session], proposal));
    return awaitOutcome(this.deps.clock, proposal, session.entry.name);
  }

  /**
   * Freezes the sessions now, and proposes the command once their appends and `prepared` are durable. If that fails, nothing is
   * proposed, the sessions are served again, and the result rejects.
   */
  changeWhenSettled(sessions: readonly StreamSession[], command: Command, prepared?: Promise<unknown>): Promise<Proposal> {
    const durable = Promise.all([prepared, ...sessions.map((session) => session.whenSettled())]);
    const sent = durable.then(() => this.deps.metadata.propose(command));
    const decided = sent.then(
      (proposal) => this.#whenDecided(sessions, proposal),
      () => {},
    );
    this.#freeze(sessions, decided);
    return sent;
  }

  #freeze(sessions: readonly StreamSession[], until: Promise<void>): void {
    void until.then(() => {
      for (const session of sessions) session.thaw(until);
    });
    for (const session of sessions) session.freeze(until);
  }

  /** Resolves once the sessions reflect the outcome, however long that takes. Never resolves if the outcome stays unknown. */
  #whenDecided(sessions: readonly StreamSession[], proposal: Proposal): Promise<void> {
    const refreshAll = () => {
      for (const session of sessions) this.#refresh(session);
    };
    // `unavailable` means that the command is certainly not in the log.
    return proposal.outcome.then(refreshAll, (error: unknown) =>
      isPicoError(error, "unavailable") ? refreshAll() : new Promise(() => {}),
    );
  }

  /** Updates the session from the view, or removes it if the stream is deleted, has moved, or has become a partition. */
  #refresh(session: StreamSession): void {
    const { metadata, table, isOurs, forget } = this.deps;
    const entry = metadata.view.streamById(session.streamId);
    if (entry !== null && !entry.isDeleted && isOurs(entry) && entry.name === session.entry.name) {
      session.update(entry);
      return;
    }
    table.remove(session, entry === null || entry.isDeleted ? "deleted" : "moved");
    forget(session.streamId);
  }

  /**
   * Before this node starts, reads may be served from a previous incarnation that is not fenced yet. A command that it proposed
   * before it died can still take effect, and no request on this node waits for that outcome.
   */
  noteLateCommands(commands: readonly Command[]): void {
    const { metadata, table } = this.deps;
    for (const command of commands) {
      const isInherited =
        command.type === "end" && command.successor !== null && sameRegistration(command.successor, metadata.registration);
      if (command.type === "end" && !isInherited) for (const session of table.sessions()) this.#refresh(session);
    }
    for (const change of metadata.view.changes()) {
      const session = change.kind === "stream" ? table.byId(change.streamId) : undefined;
      if (session !== undefined) this.#refresh(session);
    }
  }

  /** Drops the state of streams that this node released or handed over. It is stale as soon as another node writes to them. */
  noteReleases(commands: readonly Command[], outcomes: readonly Outcome[]): void {
    const { table, engine, forget } = this.deps;
    for (const [at, command] of commands.entries()) {
      if ((command.type !== "release_stream" && command.type !== "hand_over_stream") || outcomes[at]?.applied !== true) continue;
      const { streamId } = command;
      const session = table.byId(streamId);
      if (session !== undefined) table.remove(session, "moved");
      forget(streamId);
      engine.forgetLog(streamId);
    }
  }
}
