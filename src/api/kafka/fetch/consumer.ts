/** What a consumer can and may read. Libraries differ in that, and some can be recognized only by the form of their requests. */
import type { Compression } from "../../../engine/kafka-batch/compression.ts";
import { isUncommittedLevel } from "../data/isolation.ts";
import type { KafkaSettings } from "../handler.ts";
import type { KafkaRequest } from "../wire/frames.ts";

export interface Consumer {
  /** The codecs in which it gets batches as they arrived. It gets the others uncompressed. */
  readonly codecs: readonly Compression[];
  /** False if it would deliver a control record to the application. It then waits in a gap at the end of a partition. */
  readonly skipsControlRecords: boolean;
  /** Whether it gets the records of open and aborted transactions. */
  readonly isUncommitted: boolean;
  readonly waitMs: number;
}

const ZSTD_FETCH_VERSION_MIN = 10;
/** Libraries that use this version name their software, though perhaps on another connection. */
const RECENT_FETCH_VERSION_MIN = 12;

const BASIC_CODECS: readonly Compression[] = ["none", "gzip"];
const CODECS_BEFORE_ZSTD: readonly Compression[] = [...BASIC_CODECS, "snappy", "lz4"];
const ALL_CODECS: readonly Compression[] = [...CODECS_BEFORE_ZSTD, "zstd"];

const KAFKA_GO_FETCH_VERSION = 10;
/** kafka-go rounds its wait down. Below the high watermark, it logs an error and reconnects if an empty response is at all early. */
const KAFKA_GO_EXTRA_WAIT_MS = 3;
const OLD_KAFKA_PYTHON_FETCH_VERSION = 4;

export function consumerOf(request: KafkaRequest<"Fetch">, clientSoftware: string, { decompresses }: KafkaSettings): Consumer {
  const isUncommitted = isUncommittedLevel(request.body.isolationLevel);
  const mayBeOldKafkaPython = request.version === OLD_KAFKA_PYTHON_FETCH_VERSION && isUncommitted;
  const { maxWaitMs } = request.body;
  return {
    codecs: decompresses && mayLackCodecs(request.version, clientSoftware) ? BASIC_CODECS : codecsOfVersion(request.version),
    skipsControlRecords: clientSoftware !== "" || !(mayBeOldKafkaPython || mayBeKafkaGo(request)),
    isUncommitted,
    waitMs: maxWaitMs + (mayBeKafkaGo(request) ? Math.min(KAFKA_GO_EXTRA_WAIT_MS, maxWaitMs / 10) : 0),
  };
}

/** The reader of kafka-go gives its partition the limit of the whole request. That tells it from sarama, which has the same version. */
function mayBeKafkaGo({ version, body }: KafkaRequest<"Fetch">): boolean {
  return version === KAFKA_GO_FETCH_VERSION && body.topics[0]?.partitions[0]?.partitionMaxBytes === body.maxBytes;
}

/** kafka-python needs a plugin for any codec but gzip, and so do libraries that do not name their software, such as KafkaJS and aiokafka. */
function mayLackCodecs(fetchVersion: number, clientSoftware: string): boolean {
  return clientSoftware === "kafka-python" || (clientSoftware === "" && fetchVersion < RECENT_FETCH_VERSION_MIN);
}

function codecsOfVersion(fetchVersion: number): readonly Compression[] {
  return fetchVersion < ZSTD_FETCH_VERSION_MIN ? CODECS_BEFORE_ZSTD : ALL_CODECS;
}
