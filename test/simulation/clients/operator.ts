/** Orders of operators: each goes to some node that serves, which may die with it in hand. */
import type { NodeOrders } from "../cluster/build-node.ts";
import type { SimNode } from "../cluster/sim-node.ts";
import type { Prng } from "../world/prng.ts";
import type { World } from "../world/world.ts";
import { isRefusal } from "./client.ts";

/** Nobody waits longer for an answer. */
const PATIENCE_MS = 20_000;

export class Operator {
  readonly #prng: Prng;

  constructor(
    private readonly world: World,
    private readonly nodes: readonly SimNode[],
  ) {
    this.#prng = world.prng.branch("operator");
  }

  /** False: it was refused, or nobody knows what became of it. */
  async order(what: string, give: (orders: NodeOrders) => Promise<unknown>): Promise<boolean> {
    const { world } = this;
    const { process, built } = this.#prng.pick(this.nodes);
    const orders = built?.orders ?? null;
    if (process === null || orders === null) return false;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const end = (answer: string, isTaken: boolean): void => {
      if (process.isDead) return;
      world.trace.note(`operator: ${what} through ${process.name}: ${answer}`);
      world.trace.count(`order ${isTaken ? "taken" : "refused"}`);
      resolve(isTaken);
    };
    give(orders).then(
      () => end("taken", true),
      (error: unknown) => {
        if (!isRefusal(error)) world.record(error);
        else end(error.code, false);
      },
    );
    world.scheduler.schedule(PATIENCE_MS, `operator gives up ${what}`, () => resolve(false));
    return promise;
  }
}
