/**
 * The stream history that the model needs from the command log: which incarnations each name had, and when. Times are the true
 * times at which the commands entered the log.
 */
import type { ForkOrigin, StreamSettings } from "../../../src/metadata/commands/command.ts";

/** A time on the database's clock. */
export interface DatabaseTime {
  readonly atMs: number;
  /** The total by which the clock had been set back so far. `atMs + setBackMs` is monotonic. */
  readonly setBackMs: number;
}

/** One incarnation of a stream name, from its creation to its removal. */
export interface StreamIncarnation {
  readonly streamId: number;
  readonly name: string;
  readonly settings: StreamSettings;
  readonly fork: ForkOrigin | null;
  readonly isCreatedClosed: boolean;
  readonly createdMs: number;
  /** The database time of the row that created the stream. */
  readonly createdAt: DatabaseTime;
  /** When the delete or expiry entered the log, or null while the stream exists. */
  removedMs: number | null;
  /**
   * The delete arrived late from a dead process, and no registration has begun or ended since. A starting node may not have
   * seen it yet.
   */
  isRemovalUnseen: boolean;
  /** When the stream expired, or null if it did not. */
  expiredAt: DatabaseTime | null;
}

export interface StreamHistory {
  incarnation(streamId: number): StreamIncarnation | null;
  /** All incarnations of a name, oldest first. */
  incarnationsOf(name: string): readonly StreamIncarnation[];
  incarnations(): Iterable<StreamIncarnation>;
  databaseNow(): DatabaseTime;
}
