/** Connections to other nodes, kept for a while between two requests; those to one node are used the last one first. */
import type { Clock, Timer } from "../../lib/clock.ts";
import { OwnerConnection } from "./connection.ts";

/** Until a connection to the owner stands; then the owner cannot be reached. Time for two packets to get lost. */
export const FORWARD_CONNECT_MS = 5000;
/** Connections to one owner that are kept for the next request, and how long: less than the owner itself keeps them. */
const FORWARD_IDLE_CONNECTIONS_MAX = 64;
const FORWARD_IDLE_MS = 20_000;

interface Idle {
  readonly connection: OwnerConnection;
  readonly timer: Timer;
}

export class OwnerConnections {
  /** By address. */
  readonly #idle = new Map<string, Idle[]>();
  #isClosed = false;

  constructor(private readonly clock: Clock) {}

  get idleCount(): number {
    let count = 0;
    for (const list of this.#idle.values()) count += list.length;
    return count;
  }

  /** A kept one, unless it must be a fresh one. Rejects with `NoConnection`. */
  async take(address: string, isFresh: boolean): Promise<OwnerConnection> {
    const list = isFresh ? undefined : this.#idle.get(address);
    for (let idle = list?.pop(); idle !== undefined; idle = list?.pop()) {
      idle.timer.cancel();
      if (idle.connection.isUsable) return idle.connection;
    }
    return OwnerConnection.open(new URL(address), this.clock, FORWARD_CONNECT_MS);
  }

  /** Takes back one whose answer is over. */
  giveBack(address: string, connection: OwnerConnection): void {
    if (!connection.isUsable) return;
    const list = this.#idle.get(address) ?? [];
    if (this.#isClosed || list.length >= FORWARD_IDLE_CONNECTIONS_MAX) {
      connection.destroy();
      return;
    }
    this.#idle.set(address, list);
    const timer = this.clock.schedule(FORWARD_IDLE_MS, () => connection.destroy());
    const idle = { connection, timer };
    connection.onLost(() => {
      timer.cancel();
      const at = list.indexOf(idle);
      if (at >= 0) list.splice(at, 1);
      if (list.length === 0 && this.#idle.get(address) === list) this.#idle.delete(address);
    });
    list.push(idle);
  }

  /** Ends those that are kept; none is kept from here on. */
  close(): void {
    this.#isClosed = true;
    for (const list of [...this.#idle.values()]) for (const { connection } of [...list]) connection.destroy();
  }
}
