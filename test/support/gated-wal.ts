/** A WAL store whose creates can be blocked or made to fail. Other calls pass through. */

import type { RegistrationName } from "../../src/domain/identity/registration.ts";
import type { WalStore } from "../../src/engine/wal/wal-store.ts";
import { WalStoreWrapper } from "../simulation/variants/wal-store-wrapper.ts";

export class GatedWal extends WalStoreWrapper {
  /** The number of calls to `create`. */
  creates = 0;
  /** Thrown by every create that gets through the gate. */
  failure: Error | null = null;
  #gate: PromiseWithResolvers<void> | null = null;

  hold(): void {
    this.#gate ??= Promise.withResolvers();
  }

  release(): void {
    this.#gate?.resolve();
    this.#gate = null;
  }

  override async create(registration: RegistrationName, number: number, bytes: Uint8Array): Promise<"created" | "exists"> {
    this.creates += 1;
    await this.#gate?.promise;
    if (this.failure !== null) throw this.failure;
    return this.inner.create(registration, number, bytes);
  }
}

/** Returns a `wal` option that gives a test node a `GatedWal`, and a getter for the most recently created one. */
export function gate(): { readonly wal: (inner: WalStore) => WalStore; readonly gated: () => GatedWal } {
  let gated: GatedWal | null = null;
  return {
    wal: (inner) => {
      gated = new GatedWal(inner);
      return gated;
    },
    gated: () => {
      if (gated === null) throw new Error("no node was built yet");
      return gated;
    },
  };
}
