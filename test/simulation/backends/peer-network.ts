/**
 * The network between nodes, which carries their messages about topic segments and subscriptions. A message or its reply can be
 * delayed or lost, and a message can arrive long after its sender gave up. As `PeerTransport` requires, the sender sees `unavailable`
 * only if the receiver has not acted on the message and never will.
 */

import { isPicoError, PicoError, unavailable } from "../../../src/lib/errors.ts";
import { OwnerDownError } from "../../../src/services/ownership/owner-down.ts";
import type { PeerTransport } from "../../../src/services/ownership/peer-channel.ts";
import type { RouteElsewhere } from "../../../src/services/ownership/router.ts";
import type { Serving } from "../clients/client.ts";
import type { Prng } from "../world/prng.ts";
import type { SimProcess } from "../world/process.ts";
import type { World } from "../world/world.ts";
import { type FaultProfile, NO_FAULTS } from "./fault-profile.ts";
import { never } from "./service-link.ts";

/** Probability that a loss resets the connection after the profile's timeout. Otherwise the sender waits until it aborts. */
const RESET_CHANCE = 0.7;

/** One message in flight. */
interface Call {
  readonly label: string;
  readonly sender: SimProcess;
  readonly hosts: readonly [from: number, to: number];
  /** Aborts when the connection is closed. */
  readonly connection: AbortController;
  /** Gives the sender the reply or an error. Only the first call counts. */
  readonly settle: (result: Uint8Array | PicoError) => void;
}

export class PeerNetwork {
  /** The hosts on one side of a partition. Nothing passes between them and the others. */
  readonly cutHosts = new Set<number>();
  readonly #prng: Prng;

  constructor(
    private readonly world: World,
    private readonly profile: FaultProfile,
    /** Returns the node that listens at an address, or null if it is down. */
    private readonly find: (address: string) => Serving | null,
  ) {
    this.#prng = world.prng.branch("peer network");
  }

  transportOf(sender: SimProcess, host: number): PeerTransport {
    return {
      send: (to, message, signal) => {
        const { node } = to;
        const label = `${sender.name} message to node ${node.nodeId}`;
        if (this.world.breakpoints.pass(sender, label, "request")) return never();
        this.world.trace.count("call peer");
        return new Promise((resolve, reject) => {
          const connection = new AbortController();
          const settle = (result: Uint8Array | PicoError): void => {
            unlisten();
            close();
            sender.deliver(() => (result instanceof PicoError ? reject(result) : resolve(result)));
          };
          const close = () => void this.world.scheduler.schedule(this.#oneWayMs(), `${label} closed`, () => connection.abort());
          const unlisten = sender.onDeath(close);
          signal.addEventListener("abort", () => settle(responseLost()), { once: true });
          this.#transmit({ label, sender, hosts: [host, node.nodeId], connection, settle }, to, message.slice());
        });
      },
    };
  }

  get #faults(): FaultProfile {
    return this.world.faultsOn ? this.profile : NO_FAULTS;
  }

  #transmit(call: Call, { address, node }: RouteElsewhere, message: Uint8Array): void {
    const { scheduler, trace } = this.world;
    const faults = this.#faults;
    if (this.#isCut(call) || this.#prng.chance(faults.loseRequestChance)) {
      this.#lose(call, "request lost");
      return;
    }
    const isLate = this.#prng.chance(faults.lateChance);
    if (isLate) this.#lose(call, "late effect");
    const delayMs = isLate ? this.#prng.magnitude(faults.timeoutMs, faults.lateMsMax) : this.#oneWayMs();
    scheduler.schedule(delayMs, `${call.label} arrives`, () => {
      const receiver = this.find(address);
      if (receiver !== null && !this.#prng.chance(faults.rejectChance)) {
        this.#serve(call, receiver, message);
        return;
      }
      trace.count("fault peer rejected");
      this.#reply(call, new OwnerDownError("the connection was refused", node, "unreachable"));
    });
  }

  #serve(call: Call, { process, peers }: Serving, message: Uint8Array): void {
    const { world } = this;
    const unlisten = process.onDeath(() => this.#reply(call, responseLost()));
    const respond = (result: Uint8Array | PicoError): void => {
      if (world.breakpoints.pass(process, call.label, "effect")) return;
      unlisten();
      if (this.#isCut(call) || this.#prng.chance(this.#faults.loseResponseChance)) this.#lose(call, "response lost");
      else this.#reply(call, result);
    };
    const ended = new AbortController();
    const end = () => process.deliver(() => ended.abort());
    process.deliver(() => {
      if (call.connection.signal.aborted) end();
      else call.connection.signal.addEventListener("abort", end, { once: true });
      peers.serve(message, ended.signal).then(respond, (error: unknown) => {
        if (isPicoError(error, "unavailable")) respond(unavailable("the node cannot serve requests now"));
        else if (!process.isDead) world.record(error);
      });
    });
  }

  #reply({ label, sender, settle }: Call, result: Uint8Array | PicoError): void {
    this.world.scheduler.schedule(this.#oneWayMs(), `${label} responded`, () => {
      if (!this.world.breakpoints.pass(sender, label, "response")) settle(result);
    });
  }

  #lose({ label, settle }: Call, fault: string): void {
    this.world.trace.count(`fault peer ${fault}`);
    if (this.#prng.chance(RESET_CHANCE))
      this.world.scheduler.schedule(this.#faults.timeoutMs, `${label} reset`, () => settle(responseLost()));
  }

  #isCut({ hosts: [from, to] }: Call): boolean {
    return this.cutHosts.has(from) !== this.cutHosts.has(to);
  }

  #oneWayMs(): number {
    const { delayMs, slowChance } = this.#faults;
    return this.#prng.around(delayMs) * (this.#prng.chance(slowChance) ? 10 : 1);
  }
}

function responseLost(): PicoError {
  return new PicoError("unknown_outcome", "the response from the node was lost");
}
