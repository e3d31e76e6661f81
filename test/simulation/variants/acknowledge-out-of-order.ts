/** Takes a segment for durable as soon as a later one is, and does not wait for those below it. */
import { isTombstone } from "../../../src/engine/wal/segment-format.ts";
import { formatRegistration, type RegistrationName } from "../../../src/lib/identity/registration.ts";
import { WalStoreWrapper } from "./wal-store-wrapper.ts";

export class AcknowledgeOutOfOrder extends WalStoreWrapper {
  /** Of creates under way, by registration and number: what calls them done. */
  readonly #underWay = new Map<string, Map<number, () => void>>();

  override create(registration: RegistrationName, number: number, bytes: Uint8Array): Promise<"created" | "exists"> {
    if (isTombstone(bytes)) return this.inner.create(registration, number, bytes);
    const key = formatRegistration(registration);
    const underWay = this.#underWay.get(key) ?? new Map<number, () => void>();
    this.#underWay.set(key, underWay);
    return new Promise((resolve, reject) => {
      underWay.set(number, () => resolve("created"));
      this.inner.create(registration, number, bytes.slice()).then((outcome) => {
        underWay.delete(number);
        if (outcome === "created") for (const [earlier, finish] of underWay) if (earlier < number) finish();
        resolve(outcome);
      }, reject);
    });
  }
}
