import type { RegistrationName } from "../../domain/identity/registration.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import type { RouteUnavailable } from "./router.ts";

/** `lost` means fenced or silent. `unreachable` means that no connection could be made, which may also happen to a healthy node. */
export type OwnerTrouble = "lost" | "unreachable";

/**
 * An `unavailable` error for a request that has not reached its owner, and so may wait for a failover (`request-holds.ts`). Clients and
 * other nodes get it as a plain `unavailable`.
 */
export class OwnerDownError extends PicoError {
  constructor(
    reason: string,
    readonly node: RegistrationName,
    readonly trouble: OwnerTrouble,
  ) {
    const { code, message, details } = unavailable(reason);
    super(code, message, details);
  }
}

export function errorOfRoute({ reason, lostNode }: RouteUnavailable): PicoError {
  return lostNode === undefined ? unavailable(reason) : new OwnerDownError(reason, lostNode, "lost");
}
