/** Fills a host's disk or the bucket, then frees the space again. */

import type { SimBucket } from "../backends/sim-bucket.ts";
import { Actor, type Stage } from "../clients/stage.ts";
import type { SimNode } from "../cluster/sim-node.ts";

export class Filler extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly nodes: readonly SimNode[],
    private readonly bucket: SimBucket,
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const target = this.prng.chance(0.5) ? this.bucket : this.prng.pick(this.nodes).disk;
    target.isFull = true;
    await this.sleep(this.prng.magnitude(100, 30_000));
    target.isFull = false;
  }
}
