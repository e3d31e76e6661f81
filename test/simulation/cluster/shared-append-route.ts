/** Serves the body of `POST /_sys/append` with the server's own code, without HTTP. Forwarded parts cross the network of the peer channel. */

import { SharedAppend, type SharedAppendDeps } from "../../../src/api/http/pipeline/shared-append.ts";
import { ForwardedEntries } from "../../../src/api/http/proxy/forwarded-entries.ts";
import { REQUEST_BYTES_DEFAULT } from "../../../src/domain/limits.ts";
import { WorkQueue } from "../../../src/lib/async/work-queue.ts";
import type { Clock } from "../../../src/lib/clock.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { eventTimeRules } from "../../../src/services/streams/event-time-rules.ts";
import type { AppendOutcome } from "../../../src/wire/many-streams.ts";
import { isRejection } from "../clients/client.ts";
import type { NodeEnvironment } from "./build-node.ts";

/** The node with this id forwards entries, as with `--routing proxy`. The others name the owner. */
const FORWARDING_NODE_ID = 2;

/** `forwarded` has those of the outcomes that another node has decided. */
export type ServeSharedAppend = (body: Uint8Array) => Promise<{ outcomes: AppendOutcome[]; forwarded: ReadonlySet<AppendOutcome> }>;

export function openSharedAppend(core: NodeCore, clock: Clock, { world, process }: NodeEnvironment): ServeSharedAppend {
  const check = (error: unknown): void => {
    if (!process.isDead && !isRejection(error)) world.record(error);
  };
  const deps: SharedAppendDeps = {
    service: core.streams,
    topics: core.topics,
    router: core.router,
    eventTimes: eventTimeRules(core.metadata),
    work: new WorkQueue(clock),
    bodies: { bytesMax: REQUEST_BYTES_DEFAULT },
    log: { error: (_message, fields) => check(fields?.error) },
    onInvariantBroken: check,
  };
  const redirecting = new SharedAppend(deps, { grant: null, mayBeRedirected: true });
  const sendPart = core.peers.define("shared part", async ({ base64 }: { base64: string }) => ({
    json: JSON.stringify(await redirecting.serve(Uint8Array.fromBase64(base64))),
  }));
  return async (body) => {
    const forwarded = new Set<AppendOutcome>();
    if (core.metadata.registration?.nodeId !== FORWARDING_NODE_ID) return { outcomes: await redirecting.serve(body), forwarded };
    const entries = new ForwardedEntries(clock, async (owner, part) => {
      const outcomes: AppendOutcome[] = JSON.parse((await sendPart(owner, { base64: part.toBase64() })).json);
      for (const outcome of outcomes) forwarded.add(outcome);
      world.trace.count("shared entry forwarded");
      return outcomes;
    });
    return { outcomes: await new SharedAppend(deps, { grant: null, mayBeRedirected: false, forwarded: entries }).serve(body), forwarded };
  };
}
