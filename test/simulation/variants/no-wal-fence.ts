/** Keeps tombstones in memory instead of storing them, so a takeover does not stop the WAL's writer. */

import { formatRegistration, type RegistrationName } from "../../../src/domain/identity/registration.ts";
import { isTombstone } from "../../../src/engine/wal/segment-format.ts";
import { WalStoreWrapper } from "./wal-store-wrapper.ts";

export class NoWalFence extends WalStoreWrapper {
  /** By registration and number. */
  readonly #tombstones = new Map<string, Map<number, Uint8Array>>();

  override async create(registration: RegistrationName, number: number, bytes: Uint8Array): Promise<"created" | "exists"> {
    if (!isTombstone(bytes)) return this.inner.create(registration, number, bytes);
    if ((await this.inner.read(registration, number)) !== null) return "exists";
    this.#tombstonesOf(registration).set(number, bytes.slice());
    return "created";
  }

  override async list(registration: RegistrationName, above: number): Promise<readonly number[]> {
    const tombstones = [...this.#tombstonesOf(registration).keys()].filter((number) => number > above);
    return [...new Set([...(await this.inner.list(registration, above)), ...tombstones])].sort((left, right) => left - right);
  }

  override async read(registration: RegistrationName, number: number): Promise<Uint8Array | null> {
    return this.#tombstonesOf(registration).get(number)?.slice() ?? this.inner.read(registration, number);
  }

  #tombstonesOf(registration: RegistrationName): Map<number, Uint8Array> {
    const key = formatRegistration(registration);
    let tombstones = this.#tombstones.get(key);
    if (tombstones === undefined) {
      tombstones = new Map();
      this.#tombstones.set(key, tombstones);
    }
    return tombstones;
  }
}
