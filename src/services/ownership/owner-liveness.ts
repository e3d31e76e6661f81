/** What a node knows about the health of its peers, so that it does not send clients or streams to a dead node. */
import type { RegistrationName } from "../../domain/identity/registration.ts";

export interface OwnerLiveness {
  /**
   * How long the registration's heartbeat has been stalled, in monotonic time, while this node's own heartbeats succeeded.
   * Returns 0 if unknown: a node that cannot reach the database suspects no peer.
   */
  silentForMs(registration: RegistrationName): number;
  /** Whether a live node is responsive and serving, so that it will release streams on request. */
  isServing(registration: RegistrationName): boolean;
  /**
   * Whether a live node can accept streams: it is serving, can write, is not about to stop, and has been reached if requests are
   * forwarded. If not, streams released to it stay unowned.
   */
  takesStreams(registration: RegistrationName): boolean;
  /** Whether requests are forwarded, and every peer that has tried to reach the node has failed (`reachability.ts`). */
  isUnreachable(registration: RegistrationName): boolean;
  /** Ranks nodes by their memory levels: 0 for `ok` or an unknown level, and more for each level above it. */
  memoryShortageOf(registration: RegistrationName): number;
  /** The `--zone` of a live or fenced node. Null if it has none, or has not reported it yet. */
  zoneOf(registration: RegistrationName): string | null;
}
