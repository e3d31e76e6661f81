/**
 * A *reader* is a consumer group or a subscription: something whose position in a stream the server stores. A queue must not trim the
 * records that a reader has yet to read. These three services do not import each other, so they meet in this folder.
 */
import type { StreamEntry } from "../../metadata/state/entries.ts";

export type ReaderName =
  | { readonly kind: "group"; readonly name: string }
  | { readonly kind: "subscription"; readonly name: string; readonly root: string };

/** A reader as the owner of its hidden stream knows it. */
export interface LocalReader {
  /**
   * Returns the cluster's time at which a group last had a member or a commit, or at which a worker last tried to claim a subscription.
   * For a stream or topic that a group has left without a commit, it is the time at which it left.
   */
  activeAtMsIn(name: string): number;
  /** Returns those of the streams and topics that it reads, even if it has no position in them yet. */
  select(names: ReadonlySet<string>): string[];
  /** Returns the first offset that it has not committed or acknowledged, or 0 if it has no position in the stream. */
  positionIn(streamId: number): number;
  /** Resolves once the positions that were returned before this call are durable. */
  whenDurable(): Promise<unknown>;
}

/** What the service of groups, and that of subscriptions, provide. `entry` is a reader's hidden stream. No call keeps a reader in memory. */
export interface ReaderKind {
  /** The names of the hidden streams begin with this. */
  readonly streamPrefix: string;
  nameOf(entry: StreamEntry): ReaderName;
  /**
   * Returns null unless this node owns the reader, and knows its current state without reading its stream. Here and in `load`, the
   * result is valid only for the streams and topics in `names`.
   */
  ifKnown(entry: StreamEntry, names: ReadonlySet<string>): LocalReader | null;
  /** Resolves with null if the reader has been deleted. Rejects as `CoordinatorHost.find` does. */
  load(entry: StreamEntry, names: ReadonlySet<string>): Promise<LocalReader | null>;
  /**
   * Whether a reader's pattern can match a name that has this prefix and no further slash. It reads only the view, and is cheap. It is
   * absent if such readers renew `JobOutputs.followPrefixes` instead.
   */
  canMatchUnder?(prefix: string): boolean;
}

/** How far one reader has durably read one stream or topic. Nodes send this to each other. */
export interface ReaderProgress {
  /** The id of the reader's hidden stream. */
  readonly readerId: number;
  /** The name of the stream or topic. */
  readonly stream: string;
  readonly activeAtMs: number;
  /** This stands for all readers that cannot be asked, of which `readerId` is one. They may read any stream, and may be active. */
  readonly isUnreachable: boolean;
  /** The reader still needs every record of a partition or segment that is missing here. */
  readonly positions: readonly (readonly [streamId: number, position: number])[];
}
