/** Builds the SQS listener on a node's core. */

import { LiveReads } from "../api/http/live/live-reads.ts";
import type { ProtocolContext } from "../api/http/pipeline/context.ts";
import { originPolicyOf } from "../api/http/pipeline/origin-check.ts";
import type { HttpListener } from "../api/http/server/listener.ts";
import type { SqsContext } from "../api/sqs/call.ts";
import { MergedCalls } from "../api/sqs/merged-calls.ts";
import { createSqsListener } from "../api/sqs/server/listener.ts";
import type { SqsStats } from "../api/sqs/server/stats.ts";
import { WAITERS_MAX } from "../domain/limits.ts";
import { LruMap } from "../lib/collections/lru-map.ts";
import { NO_AUDITOR } from "../services/audit/acts.ts";
import type { NodeCore } from "./core/node-core.ts";

/** A duplicate of one of this many latest FIFO messages gets the id of its original. */
const CACHED_SENDS_MAX = 10_000;

/** `http` is what the stream listeners share. */
export function buildSqsListener(core: NodeCore, http: ProtocolContext, requestBytesMax: number, stats: SqsStats): HttpListener {
  const { clock, random, log, stopping, bodies, startGate, onInvariantBroken } = http;
  const { queues, topics, metadata, budgets } = core;
  const context: SqsContext = {
    clock,
    log,
    stopping,
    auditor: http.auditor ?? NO_AUDITOR,
    holds: core.holds,
    liveReads: new LiveReads(WAITERS_MAX, stopping, clock, stats, http.memoryPressure),
    queues,
    topics,
    metadata,
    recentSettings: new LruMap(budgets.sqsSettingsCacheBytes),
    recentSends: new LruMap(CACHED_SENDS_MAX),
    sends: new MergedCalls((service, queue, records) => service.send(queue, records)),
    deletes: new MergedCalls((service, queue, ack) => service.settle(queue, { ack, acceptsOldReceipts: true })),
  };
  const authenticator = http.access === "auth_off" ? null : http.access.authenticator;
  const policy = originPolicyOf(http);
  return createSqsListener({ context, random, bodies, requestBytesMax, authenticator, stats, policy, startGate, onInvariantBroken });
}
