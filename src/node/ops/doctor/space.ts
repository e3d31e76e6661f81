/** Checks how much of a disk's free space new data may use, by the budget that a node applies. */

import { BACKLOG_BYTES_DEFAULT } from "../../../domain/limits.ts";
import { NO_DEMAND, planBudget } from "../../../io/disk/budget.ts";
import type { Disk, DiskUsage } from "../../../io/disk/disk.ts";
import { messageOf } from "../../../lib/errors.ts";
import { formatBytes } from "../../../lib/format-count.ts";
import type { Finding } from "./finding.ts";

/** Space for several full upload backlogs. */
const FREE_BYTES_RECOMMENDED = 4 * BACKLOG_BYTES_DEFAULT;

export async function checkSpace(what: string, disk: Pick<Disk, "contents" | "measure">, flags: string): Promise<Finding> {
  let usage: DiskUsage | null;
  try {
    usage = await disk.measure();
  } catch (error) {
    return { level: "warn", what, detail: messageOf(error) };
  }
  if (usage === null) return { level: "warn", what, detail: "the file system does not report its size, so no space is held back on it" };
  const { freeBytes, totalBytes, reserveBytes } = usage;
  const { allowedBytes, slackBytes } = planBudget(disk.contents, usage, NO_DEMAND);
  // The reserve of a node with large objects is larger than that of this budget, which knows nothing about them.
  const availableBytes = Math.min(allowedBytes.data, freeBytes - slackBytes);
  const reserve = reserveBytes === 0 ? "" : `, besides a reserve of ${formatBytes(reserveBytes)}`;
  const free = `${formatBytes(freeBytes)} free of ${formatBytes(totalBytes)}${reserve}`;
  const action = disk.contents.has("objects") ? "delete or trim streams (pico admin space lists the largest), add space" : "free up space";
  const remedy = `${action}, or choose another directory with ${flags}`;
  if (availableBytes <= slackBytes) return { level: "fail", what, detail: `${free}: too full for new data; ${remedy}` };
  if (freeBytes >= FREE_BYTES_RECOMMENDED) return { level: "ok", what, detail: free };
  return { level: "warn", what, detail: `${free}: at most ${formatBytes(availableBytes)} left for new data; ${remedy}` };
}
