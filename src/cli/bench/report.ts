/** Formats progress and results. Sizes count the bodies of records, without keys or framing. */
import { MIB } from "../../lib/units.ts";
import type { LatencySummary } from "./latencies.ts";
import type { LoadResult, Progress } from "./load.ts";
import type { BenchSettings } from "./settings.ts";

interface Throughput {
  readonly mib_per_sec: number;
  readonly records_per_sec: number;
  readonly bytes: number;
  readonly records: number;
}

export interface Outcome {
  readonly isInterrupted: boolean;
  readonly error: string | null;
  readonly warnings: readonly string[];
}

function throughputOf(records: number, recordBytes: number, elapsedMs: number): Throughput {
  const perSecond = elapsedMs === 0 ? 0 : (records * 1000) / elapsedMs;
  return { mib_per_sec: (perSecond * recordBytes) / MIB, records_per_sec: perSecond, bytes: records * recordBytes, records };
}

/** The load generator's CPU time as a percentage of one core. */
export function percentOfCore(cpuMs: number, elapsedMs: number): number {
  return elapsedMs === 0 ? 0 : Math.round((cpuMs * 100) / elapsedMs);
}

function formatLatency(latency: LatencySummary | null, field: keyof LatencySummary): string {
  return latency === null ? "-" : `${latency[field].toFixed(2)}ms`;
}

export function formatProgress({ recordBytes, hasReader }: BenchSettings, progress: Progress): string {
  const { atMs, elapsedMs, latency } = progress;
  const rate = (records: number) => {
    const { mib_per_sec, records_per_sec } = throughputOf(records, recordBytes, elapsedMs);
    return `${mib_per_sec.toFixed(2).padStart(7)} MiB/s ${records_per_sec.toFixed(0).padStart(8)} rec/s`;
  };
  return [
    `[${(atMs / 1000).toFixed(1).padStart(5)}s] write ${rate(progress.writtenRecords)}`,
    ...(hasReader ? [`read ${rate(progress.readRecords)}`] : []),
    `p50 ${formatLatency(latency, "p50Ms")} p99 ${formatLatency(latency, "p99Ms")}`,
    ...(progress.isReaderBehind ? [`reader ${progress.unreadRecords} records behind`] : []),
    ...(progress.isWarmup ? ["warm-up"] : []),
  ].join(" | ");
}

export function formatResult({ recordBytes, hasReader }: BenchSettings, result: LoadResult): string {
  const { elapsedMs, latency, cpu } = result;
  const total = (count: number) => {
    const { mib_per_sec, records_per_sec, bytes, records } = throughputOf(count, recordBytes, elapsedMs);
    const sums = `${bytes} bytes, ${records} records in ${(elapsedMs / 1000).toFixed(2)}s`;
    return `${mib_per_sec.toFixed(2)} MiB/s, ${records_per_sec.toFixed(0)} records/s (${sums})`;
  };
  const at = (field: keyof LatencySummary) => formatLatency(latency, field);
  return [
    `Write: ${total(result.writtenRecords)}`,
    `Append latency: p50 ${at("p50Ms")} p90 ${at("p90Ms")} p99 ${at("p99Ms")} p99.9 ${at("p999Ms")} max ${at("maxMs")}`,
    ...(hasReader ? [`Read: ${total(result.readRecords)}`] : []),
    `Load generator: ${percentOfCore(cpu.processMs, elapsedMs)}% of one core`,
  ].join("\n");
}

export function formatJson(settings: BenchSettings, result: LoadResult, outcome: Outcome): string {
  const { recordBytes, shape } = settings;
  const { elapsedMs, latency } = result;
  const report = {
    protocol: settings.client.protocol,
    record_size: recordBytes,
    batch: settings.batch,
    in_flight: settings.inFlight,
    streams: settings.streams,
    connections: settings.connections,
    topic: shape,
    keys: settings.keys,
    producer: settings.hasProducer,
    target_mib_per_sec: settings.targetMibPerSecond,
    warmup_sec: settings.warmupMs / 1000,
    elapsed_sec: Math.round(elapsedMs) / 1000,
    write: {
      ...throughputOf(result.writtenRecords, recordBytes, elapsedMs),
      p50_ms: latency?.p50Ms ?? null,
      p90_ms: latency?.p90Ms ?? null,
      p99_ms: latency?.p99Ms ?? null,
      p999_ms: latency?.p999Ms ?? null,
      max_ms: latency?.maxMs ?? null,
      unsent_records: result.unsentAppends * settings.batch,
    },
    read: { ...throughputOf(result.readRecords, recordBytes, elapsedMs), unread_records: settings.hasReader ? result.unreadRecords : null },
    generator_cpu_percent: percentOfCore(result.cpu.processMs, elapsedMs),
    interrupted: outcome.isInterrupted,
    error: outcome.error,
    warnings: outcome.warnings,
  };
  return JSON.stringify(report, null, 2);
}
