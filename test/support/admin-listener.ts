/** An admin listener on loopback. A request fails if it needs a source method that the test did not provide. */

import type { HttpListener } from "../../src/api/http/server/listener.ts";
import { makeOriginPolicy } from "../../src/api/http/server/origin-policy.ts";
import type { RequestObserver } from "../../src/api/http/server/request-stats.ts";
import type { EmbeddedAsset } from "../../src/io/storage/file/embedded-assets.ts";
import { systemClock } from "../../src/lib/clock.ts";
import type { Logger } from "../../src/lib/telemetry/log.ts";
import type { AdminContext } from "../../src/node/admin/http/context.ts";
import { PicoMount } from "../../src/node/admin/http/pico-mount.ts";
import { createAdminListener } from "../../src/node/admin/listener.ts";
import type { AdminService } from "../../src/node/admin/service/admin-service.ts";
import { AuditLog, UNMEASURED } from "../../src/services/audit/audit-log.ts";
import { fakeService } from "./fake-service.ts";
import { collectedLog } from "./node-logs.ts";

export interface TestAdminOptions {
  readonly source?: Partial<AdminService>;
  readonly files?: readonly EmbeddedAsset[];
  readonly corsOrigins?: readonly string[];
  readonly log?: Logger;
  /** Observes the requests under /pico. */
  readonly observer?: RequestObserver;
}

export interface TestAdmin {
  readonly listener: HttpListener;
  readonly address: string;
  /** The test must open the mount to use it. */
  readonly pico: PicoMount;
}

export function openAdmin(options: TestAdminOptions = {}): TestAdmin {
  const context = testAdminContext(options);
  const listener = createAdminListener(context);
  return { listener, address: listener.listen({ hostname: "127.0.0.1", port: 0 }).address, pico: context.pico };
}

export function testAdminContext({
  source = {},
  files = [],
  corsOrigins = [],
  log = collectedLog,
  observer,
}: TestAdminOptions = {}): AdminContext {
  const policy = makeOriginPolicy({ originFlag: "--admin-cors-origin", corsOrigins, allowedHosts: [], advertisedUrls: [] });
  const service = fakeService<AdminService>("service", { picoUrl: () => null, durableStreamsUrl: () => null, ...source });
  const pico = new PicoMount({ policy, log, clock: systemClock, observer });
  const auditLog = new AuditLog({
    clock: systemClock,
    log,
    measure: async () => UNMEASURED,
    sourceOf: () => null,
    streamsOfGroup: () => null,
  });
  return { service, policy, log, clock: systemClock, files, pico, auditLog, access: "auth_off" };
}
