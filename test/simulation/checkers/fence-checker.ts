/**
 * Checks that no node is fenced because of a database outage: missed heartbeats count only while the database was up. Fences
 * without a heartbeat counter are not checked, because a lock has proven that the node is dead. Nor are those of a node that has
 * announced a presence which the database then reported as free.
 */

import { formatRegistration, type RegistrationName } from "../../../src/domain/identity/registration.ts";
import type { Heartbeat } from "../../../src/io/sql/sql-store.ts";
import { decodeLoad } from "../../../src/metadata/membership/heartbeat-payload.ts";
import type { View } from "../../../src/metadata/state/view.ts";
import type { SimService } from "../backends/service-link.ts";
import type { World } from "../world/world.ts";

/** A share of the failover timeout. It is below 1 because a short outage between two heartbeats goes unnoticed. */
const DATABASE_UP_SHARE_MIN = 0.5;

export class FenceChecker {
  /** The highest accepted heartbeat counter of each registration, and the true time at which it arrived. */
  readonly #lastSeen = new Map<string, { readonly counter: number; readonly atMs: number }>();
  /** The presence key that each registration announces. */
  readonly #presences = new Map<string, number>();
  /** The keys that were reported as free, each with whether its process was alive at the last such report. */
  readonly #absences = new Map<number, boolean>();

  constructor(
    private readonly world: World,
    private readonly database: SimService,
  ) {}

  /** Records an accepted heartbeat, or a new registration (counter 0). Ignores heartbeats that arrive out of order. */
  noteHeartbeat(registration: RegistrationName, counter: number): void {
    const name = formatRegistration(registration);
    const before = this.#lastSeen.get(name);
    if (before === undefined || counter > before.counter) this.#lastSeen.set(name, { counter, atMs: this.world.nowMs });
  }

  /** Called with each accepted heartbeat. */
  notePresence({ registration, load }: Pick<Heartbeat, "registration" | "load">): void {
    const name = formatRegistration(registration);
    if (this.#presences.has(name) || !load.includes("presence")) return;
    const { presence } = decodeLoad(load);
    if (presence !== null) this.#presences.set(name, presence);
  }

  noteAbsent(key: number, isAlive: boolean): void {
    this.#absences.set(key, isAlive);
  }

  /** Called when the database starts to reject the victim's heartbeats. */
  checkFence(view: View, victim: RegistrationName): void {
    const { nowMs } = this.world;
    const name = formatRegistration(victim);
    const lastSeenMs = this.#lastSeen.get(name)?.atMs;
    const limitMs = view.registration(victim)?.failoverTimeoutMs;
    if (lastSeenMs === undefined || limitMs === undefined) throw this.world.failed(`${name} is fenced but was never registered`);
    const databaseUpMs = nowMs - lastSeenMs - this.database.downMsSince(lastSeenMs);
    const isDue = databaseUpMs >= limitMs * DATABASE_UP_SHARE_MIN;
    const wasAlive = this.#absences.get(this.#presences.get(name) ?? -1);
    if (!isDue && wasAlive !== undefined) {
      this.world.trace.count(wasAlive ? "early fence of a live node" : "early fence of an exited node");
      return;
    }
    this.world.check(
      isDue,
      () =>
        `${name} was fenced with a timeout of ${limitMs} ms, but the database was up for only ${databaseUpMs} ms since its last heartbeat`,
    );
  }
}
