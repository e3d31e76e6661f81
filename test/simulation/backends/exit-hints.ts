/**
 * The two hints from which a node with fast failover concludes that a peer has exited: whether a database connection holds the peer's
 * presence, and whether its port accepts a connection. While faults are on, each lies at random, in either direction.
 */
import type { PortProbe, PortState } from "../../../src/io/port-probe.ts";
import type { Prng } from "../world/prng.ts";
import type { SimProcess } from "../world/process.ts";
import type { World } from "../world/world.ts";

const PROBE_MS_MAX = 50;

export class ExitHints {
  /** Called whenever a presence is reported as free, and with whether that is a lie. */
  onAbsent: (key: number, isAlive: boolean) => void = () => {};
  /** The index is the presence key. */
  readonly #processes: SimProcess[] = [];
  readonly #prng: Prng;

  constructor(
    private readonly world: World,
    private readonly lieChance: number,
    private readonly isListening: (address: string) => boolean,
  ) {
    this.#prng = world.prng.branch("exit hints");
  }

  /** Returns the presence key of a new process. */
  add(process: SimProcess): number {
    return this.#processes.push(process) - 1;
  }

  isHeld(key: number): boolean {
    const isAlive = this.#processes[key]?.isDead === false;
    const isHeld = this.#isLying() ? !isAlive : isAlive;
    if (!isHeld) this.onAbsent(key, isAlive);
    return isHeld;
  }

  probeOf(process: SimProcess): PortProbe {
    return (address) =>
      new Promise((resolve) => {
        this.world.scheduler.schedule(this.#prng.below(PROBE_MS_MAX), `${process.name} probes ${address}`, () => {
          const state = this.#portState(address);
          process.deliver(() => resolve(state));
        });
      });
  }

  #portState(address: string): PortState {
    const isListening = this.isListening(address);
    if (!this.#isLying()) return isListening ? "open" : "refused";
    return isListening ? "refused" : this.#prng.pick<PortState>(["open", "unknown"]);
  }

  #isLying(): boolean {
    return this.world.faultsOn && this.#prng.chance(this.lieChance);
  }
}
