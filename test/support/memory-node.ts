/** A complete in-process node with in-memory stores and real listeners on free loopback ports. */

import { BACKLOG_BYTES_DEFAULT, PAGE_BYTES_DEFAULT, REQUEST_BYTES_DEFAULT, SEGMENT_BYTES_DEFAULT } from "../../src/domain/limits.ts";
import type { MemoryPressure } from "../../src/domain/memory/memory-level.ts";
import type { Logger } from "../../src/lib/telemetry/log.ts";
import { MIB } from "../../src/lib/units.ts";
import { type OpenBackends, openBackends } from "../../src/node/backends/open.ts";
import { CATCH_UP_BYTES } from "../../src/node/config/limits.ts";
import { type Settings, schemeOf } from "../../src/node/config/settings.ts";
import { type RunningNode, startNode } from "../../src/node/node.ts";
import { collectedLog } from "./node-logs.ts";

const ANY_PORT = { host: "127.0.0.1", port: 0 };

export class MemoryNode {
  readonly pico: string;
  readonly durableStreams: string;
  readonly admin: string;
  /** `host:port`, or null unless the settings ask for a Kafka listener. */
  readonly kafka: string | null;
  /** Null unless the settings ask for an SQS listener. */
  readonly sqs: string | null;

  private constructor(
    private readonly node: RunningNode,
    scheme: string,
  ) {
    this.pico = `${scheme}://${node.addresses.pico}`;
    this.durableStreams = `${scheme}://${node.addresses.durableStreams}`;
    this.admin = `${scheme}://${node.addresses.admin}`;
    this.kafka = node.addresses.kafka;
    this.sqs = node.addresses.sqs === undefined ? null : `${scheme}://${node.addresses.sqs}`;
  }

  static async start(settings: Partial<Settings> = {}, log: Logger = collectedLog): Promise<MemoryNode> {
    return new MemoryNode(await startNode({ ...memorySettings(), ...settings }, log, new AbortController().signal), schemeOf(settings));
  }

  /** Starts a node whose services and listeners see the given memory level instead of the measured one. */
  static async startWithPressure(memoryPressure: MemoryPressure, settings: Partial<Settings> = {}): Promise<MemoryNode> {
    const open: OpenBackends = async (...call) => ({ ...(await openBackends(...call)), memoryPressure });
    const node = await startNode({ ...memorySettings(), ...settings }, collectedLog, new AbortController().signal, open);
    return new MemoryNode(node, schemeOf(settings));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.node.stop("the test is over");
  }
}

function memorySettings(): Settings {
  return {
    nodeId: 1,
    nodeEpoch: null,
    slots: 1,
    failoverTimeoutMs: 5000,
    clusterId: "test",
    dataDirectory: "/nowhere",
    metadata: { kind: "sqlite-memory" },
    storage: { kind: "memory", id: 0, label: "" },
    wal: {
      kind: "memory",
      id: -1,
      label: "",
      parameters: { lingerMs: 0, batchBytesMax: SEGMENT_BYTES_DEFAULT, inFlightMax: 16, backlogBytesMax: BACKLOG_BYTES_DEFAULT },
    },
    isMirrored: false,
    acceptsMissing: false,
    routing: "redirect",
    pico: { listen: ANY_PORT, advertisedUrl: null },
    durableStreams: { listen: ANY_PORT, advertisedUrl: null },
    admin: { listen: ANY_PORT },
    streamOrigins: { allowedOrigins: [], allowedHosts: [] },
    adminOrigins: { allowedOrigins: [], allowedHosts: [] },
    acceptQueueMax: 1024,
    longPollSeconds: 25,
    sseSeconds: 55,
    pageBytesDefault: PAGE_BYTES_DEFAULT,
    catchUpBytes: CATCH_UP_BYTES,
    requestBytesMax: REQUEST_BYTES_DEFAULT,
    logCacheBytes: MIB,
    blockCacheBytes: MIB,
    fillsReleasedBuffers: true,
    uploadBytes: 100 * MIB,
    uploadIntervalMs: null,
    scrubIntervalSeconds: 0,
    shutdownDrainSeconds: 0,
    stopTimeoutSeconds: 30,
    logFormat: null,
    logLevel: "silent",
  };
}
