/** Reads streams in full, from known offsets and at the tail, in small and large pages. Also sends head and list requests. */
import { BufferPool } from "../../../src/lib/buffer-pool.ts";
import { MIB } from "../../../src/lib/units.ts";
import { ClientActor } from "../clients/stage.ts";

export class Reader extends ClientActor {
  readonly #buffers = new BufferPool(MIB, { fillsReleased: true });

  protected async act(): Promise<void> {
    const { prng, stage } = this;
    const { name } = this.pickPlan();
    const choice = prng.below(10);
    if (choice === 0) await stage.requests.list(prng.between(1, 20));
    else if (choice <= 2) await stage.requests.head(name);
    else if (choice <= 4) await stage.requests.readWhole(name);
    else await this.#readPages(name);
  }

  async #readPages(name: string): Promise<void> {
    const { prng, stage } = this;
    const bounds = { recordsMax: prng.chance(0.5) ? 0 : prng.between(1, 10), bytesMax: Math.floor(prng.magnitude(1, 65_536)) };
    const tail = stage.model.knownTail(name);
    let from: number | "start" | "tail" = prng.pick(["start", "tail", prng.between(0, tail)] as const);
    for (let pages = prng.between(1, 8); pages > 0; pages--) {
      // Other readers would notice if the page's memory had got into a cache.
      const loan = this.#buffers.openLoan();
      const response = await stage.requests.read(name, from, { ...bounds, loan });
      if (response.kind !== "value") return;
      if (!loan.isEmpty) stage.world.trace.count("page in pooled memory");
      loan.release();
      if (response.value.isUpToDate && prng.chance(0.8)) return;
      from = response.value.next;
    }
  }
}
