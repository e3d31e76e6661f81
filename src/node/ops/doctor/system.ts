/** Checks the limits on memory and open files, and the system clock. */

import fs from "node:fs/promises";
import { DATABASE_CLOCK_JUMP_MS } from "../../../domain/limits.ts";
import type { ClockReading } from "../../../lib/clock-reading.ts";
import { describeMemory, memoryWarning } from "../../config/memory.ts";
import type { Settings } from "../../config/settings.ts";
import type { Finding } from "./finding.ts";

/** File descriptors that the node needs for its WAL, data objects, database and listeners. */
const OWN_FILES = 256;
/** Fewer connections than this are soon used up by live readers. */
const CONNECTIONS_RECOMMENDED = 4096;
/** A clock that shows a time before 2025 has never been set. */
const CLOCK_MS_MIN = Date.UTC(2025, 0, 1);

export function checkMemory(settings: Settings): Finding {
  const warning = memoryWarning(settings);
  return { level: warning === null ? "ok" : "warn", what: "memory", detail: warning ?? describeMemory(settings) };
}

/** The limits of this process are those that a node started the same way would have. */
export async function checkOpenFiles(): Promise<Finding> {
  const limits = await fs.readFile("/proc/self/limits", "utf8").catch(() => null);
  return describeOpenFiles(limits);
}

/** `limits` is the content of `/proc/self/limits` on Linux, or null if unavailable. */
export function describeOpenFiles(limits: string | null): Finding {
  const what = "open files";
  const text = /^Max open files\s+(\d+|unlimited)\s/m.exec(limits ?? "")?.[1];
  if (text === undefined) return { level: "ok", what, detail: "this system does not report its limit; check ulimit -n" };
  const max = text === "unlimited" ? Number.POSITIVE_INFINITY : Number(text);
  const connections = Math.max(0, max - OWN_FILES);
  const detail = `${text} at most: ${connections === Number.POSITIVE_INFINITY ? "any number of" : connections} connections in addition to the node's own files`;
  const remedy = "raise it with ulimit -n 65536, or LimitNOFILE=65536 in the systemd unit";
  if (connections === 0) return { level: "fail", what, detail: `${detail}; ${remedy}` };
  return connections < CONNECTIONS_RECOMMENDED
    ? { level: "warn", what, detail: `${detail}, and each live reader needs one; ${remedy}` }
    : { level: "ok", what, detail };
}

/** `lastWriteMs` is the time of the latest database write. */
export function checkClock(before: ClockReading, after: ClockReading, lastWriteMs: number | null): Finding {
  const what = "clock";
  const remedy = "synchronize the clock with NTP";
  const time = new Date(after.wallMs).toISOString();
  const elapsedMs = after.monotonicMs - before.monotonicMs;
  if (elapsedMs < 0)
    return { level: "fail", what, detail: "the monotonic clock went backwards: timeouts and leases cannot work on this machine" };
  if (after.wallMs < CLOCK_MS_MIN) return { level: "fail", what, detail: `the system time is ${time}, which cannot be right; ${remedy}` };
  const stepMs = after.wallMs - before.wallMs - elapsedMs;
  if (Math.abs(stepMs) > DATABASE_CLOCK_JUMP_MS) {
    return {
      level: "warn",
      what,
      detail: `the clock jumped by ${toSeconds(stepMs)} s during the checks; configure NTP to adjust it gradually`,
    };
  }
  const behindMs = lastWriteMs === null ? 0 : lastWriteMs - after.wallMs;
  if (behindMs > DATABASE_CLOCK_JUMP_MS) {
    const effect = "until it catches up, records get that later timestamp and streams expire late";
    return {
      level: "warn",
      what,
      detail: `the system time is ${time}, ${toSeconds(behindMs)} s before the last database write: ${effect}; ${remedy}`,
    };
  }
  return {
    level: "ok",
    what,
    detail: `${time}${lastWriteMs === null ? "" : ", not before the last database write"}; consistent with the monotonic clock`,
  };
}

function toSeconds(ms: number): string {
  return (ms / 1000).toFixed(1);
}
