/** What a node knows of the lives of the others: enough to send nobody into the void. */
import type { RegistrationName } from "../lib/identity/registration.ts";

export interface OwnerLiveness {
  /**
   * For how long the registration's heartbeats have stood still, by monotonic time, as far as this node's own
   * succeeded throughout; 0 where that is not known: a node that cannot see the database accuses nobody.
   */
  silentForMs(registration: RegistrationName): number;
  /** Whether a live node is heard of, and serves: it lets go of streams when it is told to. */
  isServing(registration: RegistrationName): boolean;
  /** Whether streams may go to a live node: it serves, and can write. One that does not take them leaves them to nobody. */
  takesStreams(registration: RegistrationName): boolean;
}
