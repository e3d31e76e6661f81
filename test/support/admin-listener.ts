/** An admin listener on loopback. A request fails if it needs a source method that the test did not provide. */
import type { AdminContext } from "../../src/admin/admin-context.ts";
import { createAdminListener } from "../../src/admin/admin-listener.ts";
import type { AdminSource } from "../../src/admin/admin-source.ts";
import { PicoMount } from "../../src/admin/pico-mount.ts";
import { systemClock } from "../../src/lib/clock.ts";
import type { Logger } from "../../src/lib/log.ts";
import type { HttpListener } from "../../src/protocol/http-listener.ts";
import { makeOriginPolicy } from "../../src/protocol/origin-policy.ts";
import type { RequestObserver } from "../../src/protocol/traffic.ts";
import type { ShippedFile } from "../../src/storage/shipped-files.ts";
import { silentLog } from "./silent-log.ts";

export interface TestAdminOptions {
  readonly source?: Partial<AdminSource>;
  readonly files?: readonly ShippedFile[];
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
  log = silentLog,
  observer,
}: TestAdminOptions = {}): AdminContext {
  const policy = makeOriginPolicy({ originFlag: "--admin-cors-origin", corsOrigins, allowedHosts: [], advertisedUrls: [] });
  const missing: AdminSource = {
    ready: notProvided,
    cluster: notProvided,
    nodes: notProvided,
    stream: notProvided,
    activity: notProvided,
    scrub: notProvided,
    startScrub: notProvided,
    holdRemoval: notProvided,
    transfer: notProvided,
    setSlots: notProvided,
    removeNode: notProvided,
    removalHold: notProvided,
    metrics: notProvided,
    durableStreamsUrl: () => null,
  };
  const pico = new PicoMount({ policy, log, clock: systemClock, observer });
  return { source: { ...missing, ...source }, policy, log, clock: systemClock, files, pico };
}

function notProvided(): never {
  throw new Error("the test did not provide this method of the admin source");
}
