/**
 * Nobody is fenced for what kept everybody from the database: a node is silent only in time in which it could have been
 * heard. Where a fence names no counter a lock has proven the death.
 */
import { formatRegistration, type RegistrationName } from "../../../src/lib/identity/registration.ts";
import type { View } from "../../../src/metadata/state/view.ts";
import type { SimService } from "../seams/service-link.ts";
import type { World } from "../world/world.ts";

/** Of the failover limit: the database may be away for moments between two heartbeats, and nobody notices. */
const HEARABLE_SHARE_MIN = 0.5;

export class FenceChecker {
  /** The highest counter that was taken, and the true time of that, by registration. */
  readonly #heard = new Map<string, { readonly counter: number; readonly atMs: number }>();

  constructor(
    private readonly world: World,
    private readonly database: SimService,
  ) {}

  /** Its heartbeat was taken; or it has registered, with the counter 0. One that others have passed on the way says nothing. */
  noteHeard(registration: RegistrationName, counter: number): void {
    const name = formatRegistration(registration);
    const before = this.#heard.get(name);
    if (before === undefined || counter > before.counter) this.#heard.set(name, { counter, atMs: this.world.nowMs });
  }

  /** Its heartbeats are refused from now on. */
  checkFence(view: View, victim: RegistrationName): void {
    const { nowMs } = this.world;
    const name = formatRegistration(victim);
    const heardMs = this.#heard.get(name)?.atMs;
    const limitMs = view.registration(victim)?.failoverTimeoutMs;
    if (heardMs === undefined || limitMs === undefined) throw this.world.failed(`${name} is fenced, and nobody knows it`);
    const hearableMs = nowMs - heardMs - this.database.downMsSince(heardMs);
    this.world.check(
      hearableMs >= limitMs * HEARABLE_SHARE_MIN,
      () => `${name} is fenced for a silence of ${limitMs} ms, and could be heard for ${hearableMs} ms since its last heartbeat`,
    );
  }
}
