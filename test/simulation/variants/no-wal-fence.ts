/** Keeps tombstones to itself: a WAL that is taken over gets no end that its writer would meet. */
import { isTombstone } from "../../../src/engine/wal/segment-format.ts";
import { formatRegistration, type RegistrationName } from "../../../src/lib/identity/registration.ts";
import { WalStoreWrapper } from "./wal-store-wrapper.ts";

export class NoWalFence extends WalStoreWrapper {
  /** By registration and number. */
  readonly #kept = new Map<string, Map<number, Uint8Array>>();

  override async create(registration: RegistrationName, number: number, bytes: Uint8Array): Promise<"created" | "exists"> {
    if (!isTombstone(bytes)) return this.inner.create(registration, number, bytes);
    if ((await this.inner.read(registration, number)) !== null) return "exists";
    this.#keptOf(registration).set(number, bytes.slice());
    return "created";
  }

  override async list(registration: RegistrationName, above: number): Promise<readonly number[]> {
    const kept = [...this.#keptOf(registration).keys()].filter((number) => number > above);
    return [...new Set([...(await this.inner.list(registration, above)), ...kept])].sort((left, right) => left - right);
  }

  override async read(registration: RegistrationName, number: number): Promise<Uint8Array | null> {
    return this.#keptOf(registration).get(number)?.slice() ?? this.inner.read(registration, number);
  }

  #keptOf(registration: RegistrationName): Map<number, Uint8Array> {
    const key = formatRegistration(registration);
    let kept = this.#kept.get(key);
    if (kept === undefined) {
      kept = new Map();
      this.#kept.set(key, kept);
    }
    return kept;
  }
}
