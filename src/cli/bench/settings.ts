/** The flags of `pico bench`, and their parsed settings. */

import { BATCH_RECORDS_MAX, REQUEST_BYTES_MAX } from "../../domain/limits.ts";
import { PicoError } from "../../lib/errors.ts";
import { MIB } from "../../lib/units.ts";
import { type ClientSettings, readClientSettings } from "../connection/client-flags.ts";
import { parseStreamOperand } from "../connection/open-stream.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import { describeError, unsupported } from "../framework/format-error.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { formatDuration, formatSize, invalidDuration, parseDuration, parseSize } from "../framework/quantities.ts";
import { readShapeFlags, type ShapeRequest, shapeFlags } from "../streams/shape-flags.ts";

export interface BenchSettings {
  readonly client: ClientSettings;
  readonly recordBytes: number;
  /** Records per append. */
  readonly batch: number;
  readonly inFlight: number;
  /** Null sends as fast as the server acknowledges. */
  readonly targetMibPerSecond: number | null;
  readonly durationMs: number;
  readonly warmupMs: number;
  /** The time between progress lines, or 0 for none. */
  readonly intervalMs: number;
  readonly streams: number;
  /** The start of every stream's name. */
  readonly prefix: string;
  /** Null for plain streams. */
  readonly shape: ShapeRequest | null;
  /** The number of distinct keys, or 0 for records without a key. */
  readonly keys: number;
  readonly connections: number;
  readonly hasReader: boolean;
  readonly hasProducer: boolean;
  readonly keepsStreams: boolean;
  readonly output: "text" | "json";
}

const RECORD_BYTES_DEFAULT = 1024;
const DURATION_SECONDS_DEFAULT = 15;
const IN_FLIGHT_DEFAULT = 32;
const PREFIX_DEFAULT = "/bench/";
const TOPIC_KEYS_DEFAULT = 10_000;

const TIME_MS_MAX = 7 * 86_400_000;
const IN_FLIGHT_MAX = 10_000;
const STREAMS_MAX = 100_000;
const KEYS_MAX = 1_000_000_000;
/** These two bound the load generator's memory. */
const IN_FLIGHT_BYTES_MAX = 1024 * MIB;
const PRODUCER_RECORDS_MAX = 1_000_000;

export const BENCH_FLAGS: readonly FlagDefinition[] = [
  { ...defineCallFlag("--record-size", "SIZE", "size of each record's body: bytes, or as in 4KiB", RECORD_BYTES_DEFAULT), short: "-b" },
  { ...defineCallFlag("--duration", "DURATION", "time to measure: seconds, or as in 5m", DURATION_SECONDS_DEFAULT), short: "-d" },
  { ...defineCallFlag("--in-flight", "NUMBER", "concurrent appends, over all streams", IN_FLIGHT_DEFAULT), short: "-w" },
  { ...defineCallFlag("--batch", "NUMBER", "records per append", 1), short: "-n" },
  { ...defineCallFlag("--target-mibps", "RATE", "MiB per second to send, such as 0.5; 0 is as fast as possible", 0), short: "-t" },
  defineCallFlag("--warmup", "DURATION", "time to run before measuring", 0),
  defineCallFlag("--streams", "NUMBER", "streams or topics to append to in turn", 1),
  ...shapeFlags("use topics with this many partitions", "use topics that split and merge within these bounds"),
  defineCallFlag("--keys", "NUMBER", "distinct keys that the records take in turn; 0 is no key", `0, for topics ${TOPIC_KEYS_DEFAULT}`),
  defineCallFlag("--producer", null, "append through one idempotent producer per stream, with --batch as its largest batch", null),
  defineCallFlag("--no-read", null, "do not read the records back", null),
  defineCallFlag("--prefix", "PREFIX", "start of the names of the streams", PREFIX_DEFAULT),
  defineCallFlag("--keep", null, "do not delete the streams at the end", null),
  defineCallFlag("--interval", "DURATION", "time between progress lines; 0 prints none", 1),
  defineCallFlag("--output", "text|json", "json prints one object on stdout, and no progress", "text"),
  defineCallFlag("--connections", "NUMBER", "accepted but ignored: one pool opens a connection for each request in flight", 1),
];

/** Throws `settings` for an invalid flag, and `unsupported` if the protocol lacks what a flag needs. */
export async function readBenchSettings(values: FlagValues, self: ProgramProcess): Promise<BenchSettings> {
  if (values.text("--protocol")?.text === "kafka") {
    throw unsupported("pico bench does not speak Kafka; use Kafka's kafka-producer-perf-test.sh and kafka-consumer-perf-test.sh");
  }
  const requested = readShapeFlags(values);
  const shape = requested !== null && "partitions" in requested && requested.partitions === 1 ? null : requested;
  const settings: BenchSettings = {
    recordBytes: readRecordBytes(values),
    batch: values.number("--batch", 1, BATCH_RECORDS_MAX) ?? 1,
    inFlight: values.number("--in-flight", 1, IN_FLIGHT_MAX) ?? IN_FLIGHT_DEFAULT,
    targetMibPerSecond: readRate(values),
    durationMs: readTimeMs(values, "--duration", 1000) ?? DURATION_SECONDS_DEFAULT * 1000,
    warmupMs: readTimeMs(values, "--warmup", 0) ?? 0,
    intervalMs: readTimeMs(values, "--interval", 0) ?? 1000,
    streams: values.number("--streams", 1, STREAMS_MAX) ?? 1,
    prefix: readPrefix(values),
    shape,
    keys: values.number("--keys", 0, KEYS_MAX) ?? (shape === null ? 0 : TOPIC_KEYS_DEFAULT),
    connections: values.number("--connections", 1, IN_FLIGHT_MAX) ?? 1,
    hasReader: !values.isGiven("--no-read"),
    hasProducer: values.isGiven("--producer"),
    keepsStreams: values.isGiven("--keep"),
    output: values.choice("--output", ["text", "json"]) ?? "text",
    client: await readClientSettings(values, self),
  };
  checkSizes(settings);
  if (settings.client.protocol === "ds") checkDurableStreams(settings);
  return settings;
}

function readRecordBytes(values: FlagValues): number {
  const given = values.text("--record-size");
  if (given === null) return RECORD_BYTES_DEFAULT;
  const bytes = parseSize(given.text) ?? 0;
  if (bytes >= 1 && bytes <= REQUEST_BYTES_MAX) return bytes;
  throw invalidFlagValue(given, `is not a size from 1 byte to ${formatSize(REQUEST_BYTES_MAX)}; write it as in 100 or 4KiB`);
}

function readRate(values: FlagValues): number | null {
  const given = values.text("--target-mibps");
  if (given === null) return null;
  if (/^(?:\d{1,9}|\d{0,9}\.\d{1,9})$/.test(given.text)) return Number(given.text) || null;
  throw invalidFlagValue(given, "is not a rate; use a number of MiB per second, such as 20 or 0.5, or 0 for no limit");
}

/** A bare number is seconds, and may have a fraction. */
function readTimeMs(values: FlagValues, flag: string, msMin: number): number | null {
  const given = values.text(flag);
  if (given === null) return null;
  const ms = parseDuration(given.text) ?? parseDuration(`${given.text}s`);
  if (ms !== null && ms >= msMin && ms <= TIME_MS_MAX) return ms;
  const range = `${formatDuration(msMin)} to ${formatDuration(TIME_MS_MAX)}`;
  throw invalidDuration(given, `is not a duration from ${range}; write it as in 15, 90s or 5m`);
}

function readPrefix(values: FlagValues): string {
  const given = values.text("--prefix");
  if (given === null) return PREFIX_DEFAULT;
  if (/^https?:\/\//i.test(given.text)) {
    throw new PicoError("settings", "--prefix is a URL; pass the server with --endpoint, and a prefix such as /team/bench/", {
      flag: "--prefix",
    });
  }
  try {
    return parseStreamOperand(`${given.text}0`).slice(0, -1);
  } catch (error) {
    throw invalidFlagValue(given, `cannot start a stream name (${describeError(error)}); use a prefix such as /team/bench/`);
  }
}

function checkSizes({ recordBytes, batch, inFlight, hasProducer }: BenchSettings): void {
  const reject = (message: string) => new PicoError("settings", `${message}; lower one of them`, { flag: "--batch" });
  const append = `--batch ${batch} times --record-size ${recordBytes}`;
  if (batch * recordBytes > REQUEST_BYTES_MAX) throw reject(`${append} is more than a request's ${formatSize(REQUEST_BYTES_MAX)}`);
  if (inFlight * batch * recordBytes > IN_FLIGHT_BYTES_MAX) {
    throw reject(`--in-flight ${inFlight} times ${append} needs more than ${formatSize(IN_FLIGHT_BYTES_MAX)} of memory`);
  }
  if (hasProducer && inFlight * batch > PRODUCER_RECORDS_MAX) {
    throw reject(`--in-flight ${inFlight} times --batch ${batch} is more than the ${PRODUCER_RECORDS_MAX} records that --producer queues`);
  }
}

function checkDurableStreams({ shape, keys, hasProducer }: BenchSettings): void {
  if (shape !== null) throw unsupported("Durable Streams cannot append to a topic by key or read it as a whole; use --protocol pico");
  if (keys > 0) throw unsupported("--keys: Durable Streams carries no keys; use --protocol pico");
  if (hasProducer) throw unsupported("--producer is not available over Durable Streams; use --protocol pico");
}
