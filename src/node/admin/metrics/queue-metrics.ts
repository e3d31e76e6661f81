/** The metrics of queues. Only the node that coordinates a queue reports it. */
import { gauge, labelled, type MetricDefinition } from "./metric.ts";
import type { QueueSample } from "./queue-sampler.ts";

const STATES = ["ready", "leased", "delayed", "dead"] as const;

function perQueue(name: string, help: string, read: (sample: QueueSample) => number): MetricDefinition {
  return labelled("gauge", name, help, ["queue"], ({ queues }) =>
    queues.queues.map((sample) => ({ labels: { queue: sample.queue }, value: read(sample) })),
  );
}

/** The queue stores the first three, so they continue after a restart or a move. `forgottenIds` starts again from 0. */
function totalPerQueue(name: string, help: string, total: "succeeded" | "failed" | "taken" | "forgottenIds"): MetricDefinition {
  return labelled("counter", name, help, ["queue"], ({ queues }) =>
    queues.queues.map((sample) => ({ labels: { queue: sample.queue }, value: sample[total] ?? 0 })),
  );
}

export const QUEUE_METRICS: readonly MetricDefinition[] = [
  labelled("gauge", "pico_queue_messages", "Messages of a queue, by state", ["queue", "state"], ({ queues }) =>
    queues.queues.flatMap((sample) => STATES.map((state) => ({ labels: { queue: sample.queue, state }, value: sample[state] }))),
  ),
  perQueue(
    "pico_queue_oldest_age_seconds",
    "Time since a queue's oldest unsettled message became due",
    ({ oldestAgeMs }) => oldestAgeMs / 1000,
  ),
  totalPerQueue("pico_queue_succeeded_total", "Jobs of a queue that were acknowledged", "succeeded"),
  totalPerQueue("pico_queue_failed_total", "Attempts at a queue's jobs that failed", "failed"),
  totalPerQueue("pico_queue_taken_total", "Jobs of a queue that others took as messages", "taken"),
  totalPerQueue("pico_queue_forgotten_ids_total", "Ids and unique names that a queue forgot early for lack of room", "forgottenIds"),
  perQueue("pico_queue_lost_messages", "Messages that were removed from a queue's source before they were settled", ({ lost }) => lost),
  perQueue("pico_queue_sleepers", "Jobs of a queue that sleep or wait for a retry", ({ sleepers = 0 }) => sleepers),
  perQueue("pico_queue_sleepers_limit", "Number of sleepers at which a queue takes no new jobs", ({ sleepersMax = 0 }) => sleepersMax),
  perQueue("pico_queue_unfinished_ids", "Unfinished jobs with an id that a queue has read", ({ unfinishedIds = 0 }) => unfinishedIds),
  perQueue(
    "pico_queue_unfinished_ids_limit",
    "Number of unfinished jobs whose ids a queue can keep",
    ({ unfinishedIdsMax = 0 }) => unfinishedIdsMax,
  ),
  perQueue("pico_queue_stalled", "1 if a queue cannot take messages or store dead letters", ({ stalled }) => Number(stalled !== null)),
  perQueue(
    "pico_queue_held_bytes",
    "Bytes of settled messages that an earlier, unsettled one keeps stored",
    ({ held }) => held?.bytes ?? 0,
  ),
  labelled(
    "gauge",
    "pico_queue_unread_bytes",
    "Bytes of settled messages that a queue keeps for its slowest group or subscription",
    ["queue", "kind", "reader"],
    ({ queues }) =>
      queues.queues.flatMap(({ queue, slowestReader: reader }) =>
        reader === undefined ? [] : [{ labels: { queue, kind: reader.kind, reader: reader.name }, value: reader.bytes }],
      ),
  ),
  gauge("pico_unresponsive_queues", "Queues on this node that could not be sampled", ({ core, queues }) =>
    core === null ? null : queues.unresponsiveCount,
  ),
  gauge("pico_queue_metrics_truncated", "1 if the cluster has more queues than always have metrics", ({ core, queues }) =>
    core === null ? null : Number(queues.isTruncated),
  ),
];
