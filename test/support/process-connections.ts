/** Counts the open TCP connections of another process, on Linux. */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";

/** The state of a connection in `/proc/net/tcp`. */
const ESTABLISHED = "01";

export function countConnections(pid: number): number {
  const targets = new Set(readdirSync(`/proc/${pid}/fd`).map((descriptor) => targetOf(`/proc/${pid}/fd/${descriptor}`)));
  const rows = readFileSync(`/proc/${pid}/net/tcp`, "utf8").trim().split("\n");
  return rows.filter((row) => {
    const columns = row.trim().split(/\s+/);
    const state = columns[3];
    const inode = columns[9];
    return state === ESTABLISHED && targets.has(`socket:[${inode}]`);
  }).length;
}

/** Returns null if the descriptor has just been closed. */
function targetOf(path: string): string | null {
  try {
    return readlinkSync(path);
  } catch {
    return null;
  }
}
