/** Reports a segment as created as soon as the write starts, and ignores its outcome. */

import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import { isTombstone } from "../../../src/engine/wal/segment-format.ts";
import { WalStoreWrapper } from "./wal-store-wrapper.ts";

export class AcknowledgeBeforeDurable extends WalStoreWrapper {
  override async create(registration: RegistrationName, number: number, bytes: Uint8Array): Promise<"created" | "exists"> {
    if (isTombstone(bytes)) return this.inner.create(registration, number, bytes);
    this.inner.create(registration, number, bytes.slice()).catch(() => {});
    return "created";
  }
}
