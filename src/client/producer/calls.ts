/** How the calls of a producer wait. A call's signal ends only its wait, because taking a record back would leave a gap. */

import { checkSignal } from "../core/arguments/option-names.ts";
import { HAS_ISOLATED_REQUESTS } from "../core/environment.ts";
import { unlessAborted } from "../core/errors/abort.ts";
import type { Transport } from "../http/transport.ts";
import type { Waiter } from "./queue.ts";
import { Turns, type TurnWork } from "./turns.ts";

export class ProducerCalls {
  readonly #transport: Transport;
  readonly #turns: Turns | null;

  /** `work` is used only if requests are isolated. In other runtimes, the producer runs by itself. */
  constructor(transport: Transport, work: TurnWork) {
    this.#transport = transport;
    this.#turns = HAS_ISOLATED_REQUESTS ? new Turns(transport.seams.clock, work) : null;
  }

  /** Calls `start`, unless the signal in `options` has aborted already. `hasRecords` says that the call is about earlier records. */
  wait<T>(options: unknown, hasRecords: boolean, start: (waiter: Waiter<T>) => void): Promise<T> {
    const signal = checkSignal(options);
    if (signal?.aborted) return Promise.reject(this.#transport.abortReason(signal, hasRecords));
    const settled = this.#turns?.wait(start) ?? new Promise<T>((resolve, reject) => start({ resolve, reject }));
    return unlessAborted(settled, signal, (aborted) => this.#transport.abortReason(aborted, true));
  }
}
