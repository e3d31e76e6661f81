/** How a request reaches a stream's session, and how its result waits for the ownership check. */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { isPicoError, nodeStopping } from "../../../lib/errors.ts";
import type { OwnershipGate } from "../ownership-gate.ts";
import type { StreamSession } from "../sessions/session.ts";
import type { SessionTable } from "../sessions/session-table.ts";

export class SessionAccess {
  /** Set once the node has stopped serving. */
  isAbandoned = false;

  constructor(
    private readonly table: SessionTable,
    private readonly gate: OwnershipGate,
  ) {}

  assertServing(): void {
    if (this.isAbandoned) throw nodeStopping();
  }

  /** Calls `run` with the stream's session once it is not frozen. The call is synchronous if the session is ready. */
  use<T>(name: string, run: (session: StreamSession) => T): T | Promise<Awaited<T>>;
  use<T>(name: string, run: (session: StreamSession) => T): unknown {
    this.assertServing();
    const ready = this.table.ready(name);
    return ready instanceof Promise ? this.#useLater(ready, name, run) : run(ready);
  }

  /** Returns the stream's session if it can be used without a wait. */
  readyNow(name: string): StreamSession | null {
    return this.isAbandoned ? null : this.table.readyNow(name);
  }

  get isGateOpen(): boolean {
    return this.gate.isOpen;
  }

  /** Runs `operation` and holds its result or error until the ownership gate is open. */
  gated<T>(operation: () => MaybePromise<T>): MaybePromise<T> {
    try {
      const result = operation();
      if (result instanceof Promise)
        return result.then(
          (ready) => this.gated(() => ready),
          (error) => this.#gatedError(error),
        );
      return this.gate.isOpen ? result : this.gate.whenOpen().then(() => result);
    } catch (error) {
      return this.#gatedError(error);
    }
  }

  #useLater<T>(ready: Promise<StreamSession>, name: string, run: (session: StreamSession) => T): Promise<unknown> {
    return ready.then((session) => {
      const isUsable = !this.isAbandoned && session.frozen === null && this.table.byId(session.streamId) === session;
      return isUsable ? run(session) : this.use(name, run);
    });
  }

  #gatedError(error: unknown): Promise<never> {
    if (this.gate.isOpen || isPicoError(error, "unavailable")) throw error;
    return this.gate.whenOpen().then(() => {
      throw error;
    });
  }
}
