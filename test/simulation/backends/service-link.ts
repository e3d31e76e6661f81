/**
 * A shared service (the object store or the database), and the simulated network link from one process to it.
 *
 * A call is sent, takes effect at the service in one step, and returns a response. Each stage can be delayed, the request or
 * response can be lost, and the call can be rejected or take effect long after the caller timed out. The caller sees what a
 * careful client library would report: a failure for a read or if the call cannot have had an effect, and an unknown outcome
 * otherwise. A dead process gets no responses, but requests that it had already sent may still take effect.
 */
import { type ErrorCode, PicoError } from "../../../src/lib/errors.ts";
import type { Prng } from "../world/prng.ts";
import type { SimProcess } from "../world/process.ts";
import type { SimEvent } from "../world/scheduler.ts";
import type { World } from "../world/world.ts";
import { type FaultProfile, NO_FAULTS } from "./fault-profile.ts";

/** A service that all nodes share. */
export class SimService {
  /** The true times at which the service went down and came back up, alternating. */
  readonly #turnsMs: number[] = [];
  /** Multiplies all latencies. */
  slowness = 1;
  /** Hosts that currently cannot reach the service. Their calls time out. */
  readonly cutHosts = new Set<number>();
  readonly #prng: Prng;
  /** For each call in flight, a function that drops its connection. */
  readonly calls = new Set<() => void>();

  constructor(
    readonly world: World,
    /** For example `store` or `database`, as used in the trace and the counts. */
    readonly name: string,
    private readonly profile: FaultProfile,
    /** The error code for a call that definitely had no effect. */
    readonly failedCode: ErrorCode,
  ) {
    this.#prng = world.prng.branch(`service ${name}`);
  }

  get prng(): Prng {
    return this.#prng;
  }

  /** While true, the service rejects every call. */
  get isDown(): boolean {
    return this.#turnsMs.length % 2 === 1;
  }

  set isDown(isDown: boolean) {
    if (isDown !== this.isDown) this.#turnsMs.push(this.world.nowMs);
  }

  /** Returns the total downtime since `sinceMs`. */
  downMsSince(sinceMs: number): number {
    const turns = this.isDown ? [...this.#turnsMs, this.world.nowMs] : this.#turnsMs;
    let downMs = 0;
    for (let at = turns.length - 1; at > 0 && (turns[at] ?? 0) > sinceMs; at -= 2) {
      downMs += (turns[at] ?? 0) - Math.max(sinceMs, turns[at - 1] ?? 0);
    }
    return downMs;
  }

  /** Drops every connection. Callers get no response, and requests in flight may or may not arrive. */
  cutConnections(): void {
    for (const cut of [...this.calls]) cut();
  }

  get faults(): FaultProfile {
    return this.world.faultsOn ? this.profile : NO_FAULTS;
  }
}

interface CallFaults {
  readonly reject: boolean;
  readonly loseRequest: boolean;
  readonly loseResponse: boolean;
  readonly requestMs: number;
  readonly responseMs: number;
}

/** Returns a promise that never settles, which is the result of every call from a dead process. */
export function never<T>(): Promise<T> {
  return new Promise<T>(() => {});
}

export class ServiceLink {
  #isClosed = false;
  readonly #label: string;
  readonly #callKind: string;

  constructor(
    readonly service: SimService,
    readonly process: SimProcess,
    private readonly host: number,
  ) {
    this.#label = `${process.name} ${service.name} `;
    this.#callKind = `call ${service.name}`;
  }

  /** Rejects all later calls. */
  close(): void {
    this.#isClosed = true;
  }

  /**
   * Calls the service. `operate` runs there as one synchronous step, and returns the result or throws a `PicoError`. Any other
   * error fails the run. It is told whether the caller has already given up or died. `timeoutMs` shortens the service's default timeout.
   */
  call<T>(what: string, kind: "read" | "write", operate: (isLate: boolean) => T, timeoutMs = Number.POSITIVE_INFINITY): Promise<T> {
    const { service, process } = this;
    const { world } = service;
    if (process.isDead) return never();
    if (this.#isClosed) return Promise.reject(new PicoError(service.failedCode, `${service.name}: ${what} rejected, the client is closed`));
    const label = this.#label + what;
    world.trace.count(this.#callKind);
    const diesHere = world.breakpoints.pass(process, label, "request");
    if (diesHere && service.prng.chance(0.5)) return never();

    const callFaults = this.#drawCallFaults();
    return new Promise<T>((resolve, reject) => {
      let hasResponded = false;
      let isCut = false;
      const cut = (): void => {
        service.calls.delete(cut);
        isCut = true;
        armTimeout();
        world.trace.count(`fault ${service.name} connection cut`);
        world.scheduler.schedule(service.prng.around(service.faults.delayMs), `${label} cut`, () =>
          respond(() => reject(this.#timeoutError(what, kind))),
        );
      };
      service.calls.add(cut);
      const respond = (run: () => void): void => {
        process.deliver(() => {
          if (hasResponded) return;
          hasResponded = true;
          service.calls.delete(cut);
          timeout?.cancel();
          run();
        });
      };
      // Almost all calls complete in time, so the timeout event is scheduled only if it may fire.
      const dueMs = world.nowMs + Math.min(timeoutMs, service.faults.timeoutMs);
      let timeout: SimEvent | null = null;
      const armTimeout = (): void => {
        timeout ??= world.scheduler.schedule(dueMs - world.nowMs, `${label} timeout`, () => {
          world.trace.count(`fault ${service.name} ${kind} timed out`);
          respond(() => reject(this.#timeoutError(what, kind)));
        });
      };
      if (world.nowMs + callFaults.requestMs + callFaults.responseMs >= dueMs) armTimeout();
      if (callFaults.loseRequest || service.cutHosts.has(this.host)) {
        world.trace.count(`fault ${service.name} request lost`);
        return armTimeout();
      }
      world.scheduler.schedule(callFaults.requestMs, `${label} arrives`, () => {
        if (isCut && service.prng.chance(0.5)) return;
        if (process.isDead && kind === "write") world.trace.count(`fault ${service.name} write from a dead process`);
        const isLate = hasResponded || process.isDead;
        const sendBack = this.#takeEffect(what, callFaults, () => operate(isLate), resolve, reject);
        world.breakpoints.pass(process, label, "effect");
        if (isCut || callFaults.loseResponse || service.cutHosts.has(this.host)) {
          world.trace.count(`fault ${service.name} response lost`);
          this.#countFault(what, "response lost");
          return armTimeout();
        }
        world.scheduler.schedule(callFaults.responseMs, `${label} responded`, () => {
          if (!isCut && !world.breakpoints.pass(process, label, "response")) respond(sendBack);
          if (!hasResponded) armTimeout();
        });
      });
    });
  }

  /** Applies the call. Returns a function that delivers the result in the caller's process. */
  #takeEffect<T>(
    what: string,
    callFaults: CallFaults,
    operate: () => T,
    resolve: (value: T) => void,
    reject: (error: Error) => void,
  ): () => void {
    const { service } = this;
    if (service.isDown || callFaults.reject) {
      service.world.trace.count(`fault ${service.name} rejected`);
      this.#countFault(what, "rejected");
      const error = new PicoError(service.failedCode, `${service.name}: ${what} rejected`);
      return () => reject(error);
    }
    try {
      const value = operate();
      return () => resolve(value);
    } catch (error) {
      if (error instanceof PicoError) return () => reject(error);
      service.world.record(error);
      throw error;
    }
  }

  /** Counts faults separately for the list and delete calls that maintenance makes. */
  #countFault(what: string, fault: string): void {
    const [call] = what.split(" ");
    const { name, world } = this.service;
    if (name === "store" && (call === "list" || call === "delete")) world.trace.count(`fault store ${call} ${fault}`);
  }

  #drawCallFaults(): CallFaults {
    const { faults, prng } = this.service;
    const oneWay = (): number => prng.around(faults.delayMs) * (prng.chance(faults.slowChance) ? 10 : 1) * this.service.slowness;
    const isLate = prng.chance(faults.lateChance);
    if (isLate) this.service.world.trace.count(`fault ${this.service.name} late effect`);
    return {
      reject: prng.chance(faults.rejectChance),
      loseRequest: prng.chance(faults.loseRequestChance),
      loseResponse: prng.chance(faults.loseResponseChance),
      requestMs: isLate ? faults.timeoutMs + prng.fraction() * (faults.lateMsMax - faults.timeoutMs) : Math.min(oneWay(), faults.lateMsMax),
      responseMs: oneWay(),
    };
  }

  #timeoutError(what: string, kind: "read" | "write"): PicoError {
    const { service } = this;
    if (kind === "read") return new PicoError(service.failedCode, `${service.name}: ${what} timed out`);
    return new PicoError("unknown_outcome", `${service.name}: ${what} timed out, its outcome is not known`);
  }
}
