/** Builds the Kafka listener on a node's core, and binds it. */
import type { StartGate } from "../api/http/pipeline/start-gate.ts";
import { bindError } from "../api/http/server/listener.ts";
import { Brokers } from "../api/kafka/brokers.ts";
import { TopicList } from "../api/kafka/cluster/topic-list.ts";
import { UseMarks } from "../api/kafka/cluster/use-marks.ts";
import type { KafkaContext } from "../api/kafka/handler.ts";
import { Notices } from "../api/kafka/notices.ts";
import { Partitions } from "../api/kafka/partitions.ts";
import { createHandlers } from "../api/kafka/server/dispatch-table.ts";
import { KafkaListener, type KafkaListenerDeps } from "../api/kafka/server/listener.ts";
import { bindSystemPort } from "../api/kafka/server/socket.ts";
import { partitionEnlister } from "../api/kafka/transactions/producers.ts";
import { socketExcessMeter } from "../io/socket-memory.ts";
import type { ListenerTls } from "../io/tls/sources.ts";
import { systemClock } from "../lib/clock.ts";
import { systemRandom } from "../lib/random.ts";
import { budgetsOf, formatListenAddress, type KafkaListenerSettings, type Settings } from "./config/settings.ts";
import type { NodeCore } from "./core/node-core.ts";

export interface KafkaDeps
  extends Pick<KafkaContext, "log" | "auditor" | "work" | "stopping">,
    Pick<KafkaListenerDeps, "credentials" | "bodies" | "stats"> {
  readonly settings: Settings;
  readonly core: NodeCore;
  readonly startGate: StartGate;
  readonly tls: ListenerTls | null;
}

export interface RunningKafka {
  readonly listener: KafkaListener;
  /** The bound `host:port`. */
  readonly address: string;
}

/** Call it after the other listeners are bound, because any of them may have been given Kafka's default port. Throws `settings`. */
export function startKafka(kafka: KafkaListenerSettings, deps: KafkaDeps): RunningKafka {
  const { core, credentials, bodies, stats, startGate } = deps;
  const context = createContext(kafka, deps);
  const listener = new KafkaListener({
    context,
    createHandlers: (responses) => createHandlers({ ...context, responses }),
    credentials,
    bodies,
    stats,
    bind: bindSystemPort,
    memoryPressure: core.memoryPressure,
    measureSocketExcess: socketExcessMeter(),
    hasStarted: () => core.phase === "serving" || core.phase === "stopping",
    waitForStart: () => startGate.wait(),
  });
  const { host } = kafka.listen;
  const port = bindPort(listener, kafka, deps);
  core.kafkaAddress = { host: kafka.advertised?.host ?? host, port: kafka.advertised?.port || port };
  const { loop } = new UseMarks({ ...context, onFatal: (error) => core.fail(error) });
  if (!deps.stopping.aborted) loop.start();
  deps.stopping.addEventListener("abort", () => void loop.stop(), { once: true });
  return { listener, address: formatListenAddress({ host, port }) };
}

function bindPort(listener: KafkaListener, { listen, isPortOptional }: KafkaListenerSettings, { tls, log }: KafkaDeps): number {
  const bind = (port: number): number => {
    try {
      return listener.listen(listen.host, port, tls);
    } catch (error) {
      if (isPortOptional !== true || port === 0) throw bindError(listen.host, port, error);
      log.info("the default Kafka port is in use, so this node takes a free one; set --kafka-listen to choose it", { port });
      return bind(0);
    }
  };
  return bind(listen.port);
}

function createContext(
  { createsTopics, decompresses = true, partitionsDefault = 1, rebalanceDelayMs = 0, sessionTimeoutMs = 45_000 }: KafkaListenerSettings,
  deps: KafkaDeps,
): Omit<KafkaContext, "responses"> {
  const { settings, core, log, work, stopping, stats } = deps;
  const { metadata, router, gate, liveness } = core;
  const notices = new Notices(systemClock, log);
  const partitions = new Partitions({ metadata, router, gate, queues: core.queues });
  const brokers = new Brokers({ clock: systemClock, metadata, router, liveness, notices, addressOf: (node) => core.kafkaAddressOf(node) });
  return {
    clock: systemClock,
    random: systemRandom,
    log,
    notices,
    auditor: deps.auditor,
    fetchStats: stats.fetches,
    settings: {
      clusterId: settings.clusterId,
      zone: settings.zone,
      createsTopics,
      decompresses,
      partitionsDefault,
      rebalanceDelayMs,
      sessionTimeoutMs,
      requestBytesMax: settings.requestBytesMax,
      budgets: budgetsOf(settings),
    },
    metadata,
    engine: core.engine,
    streams: core.streams,
    topics: core.topics,
    groups: core.groups,
    queues: core.queues,
    files: core.files,
    transactions: core.transactions,
    enlist: partitionEnlister(core.transactions),
    partitions,
    holds: core.holds,
    brokers,
    topicList: new TopicList({ clock: systemClock, metadata, notices, queues: core.queues, work }),
    work,
    stopping,
    onServerError: (code) => stats.onServerError(code),
    onInvariantBroken: (error) => core.fail(error),
  };
}
