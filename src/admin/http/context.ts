/** The dependencies of the admin listener. */
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { RequestAuthenticator } from "../../protocol/access/request-authenticator.ts";
import type { OriginPolicy } from "../../protocol/http/origin-policy.ts";
import type { StartGate } from "../../protocol/pipeline/start-gate.ts";
import type { EmbeddedAsset } from "../../storage/file/embedded-assets.ts";
import type { AdminService } from "../service/admin-service.ts";
import type { PicoMount } from "./pico-mount.ts";

export interface AdminContext {
  readonly service: AdminService;
  readonly policy: OriginPolicy;
  readonly log: Logger;
  readonly clock: Clock;
  readonly pico: PicoMount;
  readonly startGate?: StartGate | undefined;
  /** Returns null until the metadata is loaded. @default auth is off */
  readonly access?: (() => RequestAuthenticator | null) | undefined;
  /** The files of the dashboard and the API explorer. */
  readonly files: readonly EmbeddedAsset[];
}
