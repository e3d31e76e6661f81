/**
 * Reads the heartbeats, and remembers when this process first saw each counter. A heartbeat was sent before anyone saw it, so that
 * time bounds how long its sender can still rely on it.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import type { Heartbeat, SqlStore } from "../../io/sql/sql-store.ts";
import type { Clock } from "../../lib/clock.ts";
import { decodeLoad } from "./heartbeat-payload.ts";

interface Sighting {
  readonly counter: number;
  /** Monotonic time at which the first read with this counter returned. */
  readonly firstSeenMs: number;
}

export class HeartbeatReader {
  /** The result of the last read, keyed by `formatRegistration`. */
  #sightings = new Map<string, Sighting>();

  constructor(
    private readonly store: Pick<SqlStore, "readHeartbeats">,
    private readonly clock: Pick<Clock, "monotonicMs">,
  ) {}

  /** Propagates database errors. */
  async readHeartbeats(): Promise<readonly Heartbeat[]> {
    let beats: readonly Heartbeat[];
    try {
      beats = await this.store.readHeartbeats();
    } catch (error) {
      // The database may be failing over to a standby that lacks the latest heartbeats, and would then show an old counter again.
      this.#sightings.clear();
      throw error;
    }
    const nowMs = this.clock.monotonicMs();
    const sightings = new Map<string, Sighting>();
    for (const { registration, counter } of beats) {
      const key = formatRegistration(registration);
      const known = this.#sightings.get(key);
      sightings.set(key, known?.counter === counter ? known : { counter, firstSeenMs: nowMs });
    }
    this.#sightings = sightings;
    return beats;
  }

  /**
   * Returns a monotonic time before which the fenced registration sent its last accepted heartbeat. Returns null unless that
   * heartbeat announces a presence, because any other node also relies on its WAL until the tombstone. Propagates database errors.
   */
  async silentSinceMs(victim: RegistrationName): Promise<number | null> {
    const beats = await this.readHeartbeats();
    const last = beats.find(({ registration }) => sameRegistration(registration, victim));
    // Only the mark of a fence makes the counter final.
    if (last === undefined || !last.isMarked || decodeLoad(last.load).presence === null) return null;
    const sighting = this.#sightings.get(formatRegistration(victim));
    return sighting?.counter === last.counter ? sighting.firstSeenMs : this.clock.monotonicMs();
  }
}
