/** Serves the body of `POST /_sys/append` with the server's own code, without HTTP. */
import { SharedAppend, type SharedAppendDeps } from "../../../src/api/http/pipeline/shared-append.ts";
import { REQUEST_BYTES_DEFAULT } from "../../../src/domain/limits.ts";
import { WorkQueue } from "../../../src/lib/async/work-queue.ts";
import type { Clock } from "../../../src/lib/clock.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { isRejection } from "../clients/client.ts";
import type { NodeEnvironment } from "./build-node.ts";

export function openSharedAppend(core: NodeCore, clock: Clock, { world, process }: NodeEnvironment): SharedAppend {
  const check = (error: unknown): void => {
    if (!process.isDead && !isRejection(error)) world.record(error);
  };
  const deps: SharedAppendDeps = {
    service: core.streams,
    topics: core.topics,
    router: core.router,
    work: new WorkQueue(clock),
    bodies: { bytesMax: REQUEST_BYTES_DEFAULT },
    log: { error: (_message, fields) => check(fields?.error) },
    onInvariantBroken: check,
  };
  return new SharedAppend(deps, { grant: null, mayBeRedirected: true });
}
