/** Treats a segment as durable once a later one is, without waiting for its own write. */

import { formatRegistration, type RegistrationName } from "../../../src/domain/identity/registration.ts";
import { isTombstone } from "../../../src/engine/wal/segment-format.ts";
import { WalStoreWrapper } from "./wal-store-wrapper.ts";

export class AcknowledgeOutOfOrder extends WalStoreWrapper {
  /** The resolve functions of creates in flight, by registration and segment number. */
  readonly #inFlight = new Map<string, Map<number, () => void>>();

  override create(registration: RegistrationName, number: number, bytes: Uint8Array): Promise<"created" | "exists"> {
    if (isTombstone(bytes)) return this.inner.create(registration, number, bytes);
    const key = formatRegistration(registration);
    const inFlight = this.#inFlight.get(key) ?? new Map<number, () => void>();
    this.#inFlight.set(key, inFlight);
    return new Promise((resolve, reject) => {
      inFlight.set(number, () => resolve("created"));
      this.inner.create(registration, number, bytes.slice()).then((outcome) => {
        inFlight.delete(number);
        if (outcome === "created") for (const [earlier, finish] of inFlight) if (earlier < number) finish();
        resolve(outcome);
      }, reject);
    });
  }
}
