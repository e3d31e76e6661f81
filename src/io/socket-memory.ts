/**
 * Watches the memory that the kernel holds for this process's sockets. Version 2 of control groups counts it against the limit, as in
 * Docker and Kubernetes. A connection that is not read has about 128 KiB there, so 2,000 of them get a node of 256 MiB killed.
 */
import { type ReadText, readText } from "./control-groups.ts";
import { lowestVersion2Limit } from "./memory-limit.ts";

/** Sockets may always have this share of the limit. */
const SOCKET_SHARE_MIN = 1 / 4;
/** Beyond that, they may have what the process leaves of this share. The rest is for what arrives between two checks. */
const TOTAL_SHARE_MAX = 3 / 4;

/** Returns the share of the sockets' memory that must be freed, or 0 if they fit. */
export type MeasureSocketExcess = () => number;

export function socketExcessMeter(read: ReadText = readText): MeasureSocketExcess {
  const limit = lowestVersion2Limit(read);
  if (limit === null) return () => 0;
  return () => {
    const statistics = read(`${limit.directory}/memory.stat`) ?? "";
    const socketBytes = Number(/^sock (\d+)$/m.exec(statistics)?.[1] ?? 0);
    const anonymousBytes = Number(/^anon (\d+)$/m.exec(statistics)?.[1] ?? 0);
    const allowedBytes = Math.max(limit.bytes * SOCKET_SHARE_MIN, limit.bytes * TOTAL_SHARE_MAX - anonymousBytes);
    return socketBytes > allowedBytes ? 1 - allowedBytes / socketBytes : 0;
  };
}
