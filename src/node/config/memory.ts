/** What a node's start and `pico doctor` say about its memory. */

import { AMPLE_MEMORY_BYTES, MEMORY_BYTES_MIN } from "../../domain/memory/memory-budgets.ts";
import type { MemoryLimit } from "../../io/memory-limit.ts";
import { formatBytes } from "../../lib/format-count.ts";
import type { LogFields } from "../../lib/telemetry/log.ts";
import { backlogBytesOf, budgetsOf, type Settings } from "./settings.ts";

type MemorySettings = Pick<Settings, "memoryLimit" | "wal" | "logCacheBytes" | "blockCacheBytes" | "requestBytesMax">;

const SOURCES: Readonly<Record<MemoryLimit["source"], string>> = {
  cgroup: "the limit of this container or service",
  machine: "the memory of this machine",
  flag: "--memory-limit",
};

/** Flags may add this share of the limit to the budgets before a node warns. */
const RAISED_SHARE_MAX = 1 / 4;
/** A request is in memory as its body, as an entry of the WAL, and as a write to the WAL's store. */
const REQUEST_COPIES = 3;
/** The driver of Postgres adds seven copies of twice the size. */
const POSTGRES_REQUEST_COPIES = REQUEST_COPIES + 14;

export function describeMemory(settings: MemorySettings): string {
  const { memoryLimit, logCacheBytes, blockCacheBytes, requestBytesMax } = settings;
  const limit = memoryLimit === undefined ? "no known limit" : `${formatBytes(memoryLimit.bytes)} (${SOURCES[memoryLimit.source]})`;
  const caches = `${formatBytes(logCacheBytes + blockCacheBytes)} for caches of records`;
  return `${limit}: ${caches}, a backlog of ${formatBytes(backlogBytesOf(settings))}, and requests of up to ${formatBytes(requestBytesMax)}`;
}

/** Returns the fields of the log line that says which limit a starting node has found. */
export function memoryLimitFields({ bytes, source }: MemoryLimit): LogFields {
  const hint = "if the node has less, as under the limit of an ECS task or in gVisor, set --memory-limit";
  return { limit: formatBytes(bytes), source: SOURCES[source], ...(source === "machine" && { hint }) };
}

/** Returns null unless the node risks being killed for its memory. */
export function memoryWarning(settings: MemorySettings): string | null {
  const { memoryLimit } = settings;
  if (memoryLimit === undefined) return null;
  const limit = `${SOURCES[memoryLimit.source]} is ${formatBytes(memoryLimit.bytes)}`;
  if (memoryLimit.bytes < MEMORY_BYTES_MIN) {
    return `${limit}, and a node needs ${formatBytes(MEMORY_BYTES_MIN)}; under load the kernel may kill it. Give it more memory`;
  }
  const { found } = memoryLimit;
  if (found !== undefined && found.bytes < Math.min(memoryLimit.bytes, AMPLE_MEMORY_BYTES)) {
    const actual = `${SOURCES[found.source]} is only ${formatBytes(found.bytes)}`;
    return `${limit}, but ${actual}; under load the kernel may kill the node. Remove the flag, or lower it`;
  }
  const raised = raisedSettings(settings);
  const addedBytes = raised.reduce((sum, { addedBytes }) => sum + addedBytes, 0);
  if (addedBytes <= memoryLimit.bytes * RAISED_SHARE_MAX + Math.max(0, memoryLimit.bytes - AMPLE_MEMORY_BYTES)) return null;
  const names = raised.map(({ name }) => name).join(" and ");
  return `${limit}, and the node can use ${formatBytes(addedBytes)} more than planned for that because of ${names}; under load the kernel may kill it. Use the defaults, or give it more memory`;
}

/** Returns the settings that exceed their budgets, with the memory that each can add. */
function raisedSettings(settings: MemorySettings): { readonly name: string; readonly addedBytes: number }[] {
  const budgets = budgetsOf(settings);
  const requestCopies = settings.wal.kind === "postgres" ? POSTGRES_REQUEST_COPIES : REQUEST_COPIES;
  const all = [
    { name: "--wal-cache-size", addedBytes: settings.logCacheBytes - budgets.logCacheBytes },
    { name: "--block-cache-size", addedBytes: settings.blockCacheBytes - budgets.blockCacheBytes },
    { name: "--max-request-size", addedBytes: requestCopies * (settings.requestBytesMax - budgets.requestBytes) },
    { name: "maxUnflushedBytes", addedBytes: backlogBytesOf(settings) - budgets.backlogBytes },
  ];
  return all.filter(({ addedBytes }) => addedBytes > 0);
}
