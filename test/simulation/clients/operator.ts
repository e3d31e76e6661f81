/** Sends admin requests, each to a random node, which may die while handling it. */
import type { NodeAdmin } from "../cluster/build-node.ts";
import type { SimNode } from "../cluster/sim-node.ts";
import type { Prng } from "../world/prng.ts";
import type { World } from "../world/world.ts";
import { isRejection } from "./client.ts";

/** How long the operator waits for a response. */
const TIMEOUT_MS = 20_000;

export class Operator {
  readonly #prng: Prng;

  constructor(
    private readonly world: World,
    private readonly nodes: readonly SimNode[],
  ) {
    this.#prng = world.prng.branch("operator");
  }

  /** Returns false if the request was rejected or its outcome is unknown. */
  async request(what: string, send: (admin: NodeAdmin) => Promise<unknown>): Promise<boolean> {
    const { world } = this;
    const { process, built } = this.#prng.pick(this.nodes);
    const admin = built?.admin ?? null;
    if (process === null || admin === null) return false;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const end = (response: string, isAccepted: boolean): void => {
      if (process.isDead) return;
      world.trace.note(`operator: ${what} through ${process.name}: ${response}`);
      world.trace.count(`admin request ${isAccepted ? "accepted" : "rejected"}`);
      resolve(isAccepted);
    };
    send(admin).then(
      () => end("accepted", true),
      (error: unknown) => {
        if (!isRejection(error)) world.record(error);
        else end(error.code, false);
      },
    );
    world.scheduler.schedule(TIMEOUT_MS, `operator times out on ${what}`, () => resolve(false));
    return promise;
  }
}
