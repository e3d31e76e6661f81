/** What a starting node says about its settings. */
import { memoryWarning } from "./memory.ts";
import { automaticRangeWarning } from "./node-id.ts";
import { authWarning, type Settings, unreachableAddressWarning } from "./settings.ts";

export function startWarnings(settings: Settings): string[] {
  const checks = [unreachableAddressWarning, automaticRangeWarning, authWarning, memoryWarning, retentionWarning];
  return checks.flatMap((check) => check(settings) ?? []);
}

/** An opened backup pauses retention without the flag. */
function retentionWarning({ isRetentionPaused, isOpenedBackup }: Settings): string | null {
  if (isRetentionPaused !== true || isOpenedBackup === true) return null;
  return "retention is paused by --pause-retention; this node trims, compacts and expires nothing";
}
