/**
 * The records in a group's hidden stream. Each is a JSON object with `version` 1, and with one or both of:
 *
 * - `membership`: `{generation, members}`, which replaces the previous one.
 * - `offsets`: a list of `[stream id, position, metadata]`, which replace those of the same streams.
 *
 * A record with the membership and all offsets is a snapshot. The records before it are trimmed.
 */

export const GROUP_RECORD_VERSION = 1;

export interface StoredMember {
  readonly memberId: string;
  readonly instanceId: string | null;
  readonly clientId: string;
  readonly subscription: readonly string[];
  readonly sessionTimeoutMs: number;
  readonly rebalanceTimeoutMs: number;
  readonly isIncremental: boolean;
  /** The group's generation when the member last joined. */
  readonly generation: number;
  readonly revision: number;
  /** The stream ids that the member has been told to read, ascending. */
  readonly assigned: readonly number[];
  /** Those that it has been told to give up, and has not yet. */
  readonly revoked: readonly number[];
}

export interface StoredMembership {
  readonly generation: number;
  readonly members: readonly StoredMember[];
  /** In a group without members, the subscription of the last one. */
  readonly lastSubscription?: readonly string[];
}

export type StoredOffset = readonly [streamId: number, position: number, metadata: string | null];

export interface GroupRecord {
  readonly membership?: StoredMembership;
  readonly offsets?: readonly StoredOffset[];
}
