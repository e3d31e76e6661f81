/** Builds the Kafka listener on a node's core, and binds it. */
import type { KafkaListenerSettings, Settings } from "../config/settings.ts";
import { formatListenAddress } from "../config/settings.ts";
import type { NodeCore } from "../core/node-core.ts";
import { Brokers } from "../kafka/brokers.ts";
import { Partitions } from "../kafka/partitions.ts";
import { KafkaListener } from "../kafka/server/listener.ts";
import { systemClock } from "../lib/clock.ts";
import { systemRandom } from "../lib/random.ts";
import type { Logger } from "../lib/telemetry/log.ts";
import type { WorkQueue } from "../protocol/codec/work-queue.ts";

export interface KafkaDeps {
  readonly settings: Settings;
  readonly core: NodeCore;
  readonly log: Logger;
  readonly work: WorkQueue;
  readonly stopping: AbortSignal;
}

/** `address` is the bound `host:port`. */
export function startKafka(kafka: KafkaListenerSettings, deps: KafkaDeps): { listener: KafkaListener; address: string } {
  const { settings, core, log, work, stopping } = deps;
  const { metadata, router, gate, liveness } = core;
  const listener = new KafkaListener({
    clock: systemClock,
    random: systemRandom,
    log,
    settings: { clusterId: settings.clusterId, createsTopics: kafka.createsTopics, requestBytesMax: settings.requestBytesMax },
    metadata,
    streams: core.streams,
    topics: core.topics,
    groups: core.groups,
    partitions: new Partitions({ metadata, router, gate }),
    brokers: new Brokers({ metadata, router, liveness, addressOf: (node) => core.kafkaAddressOf(node) }),
    work,
    stopping,
    onInvariantBroken: (error) => core.fail(error),
  });
  const { host } = kafka.listen;
  const port = listener.listen(host, kafka.listen.port);
  core.kafkaAddress = kafka.advertised ?? { host, port };
  return { listener, address: formatListenAddress({ host, port }) };
}
