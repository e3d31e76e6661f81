/** What a starting node says about its settings. */

import { ignoredParameterWarnings } from "./bucket-parameters.ts";
import { memoryWarning } from "./memory.ts";
import { automaticRangeWarning } from "./node-id.ts";
import { authWarning, type Settings, unreachableAddressWarning } from "./settings.ts";

export function startWarnings(settings: Settings): string[] {
  const checks = [
    unreachableAddressWarning,
    automaticRangeWarning,
    authWarning,
    memoryWarning,
    retentionWarning,
    acceptMissingWarning,
    restoredWarning,
    parameterWarnings,
  ];
  return checks.flatMap((check) => check(settings) ?? []);
}

/** An opened backup pauses retention without the flag. */
function retentionWarning({ isRetentionPaused, isOpenedBackup }: Settings): string | null {
  if (isRetentionPaused !== true || isOpenedBackup === true) return null;
  return "retention is paused by --pause-retention; this node trims, compacts and expires nothing";
}

function acceptMissingWarning({ acceptsMissing }: Settings): string | null {
  if (!acceptsMissing) return null;
  return "--accept-missing is set; remove it and PICO_ACCEPT_MISSING once the node is ready, or a later start accepts the next loss without asking";
}

function restoredWarning({ isRestored }: Settings): string | null {
  if (isRestored !== true) return null;
  return "--restored is set; remove it and PICO_RESTORED once the node is ready, or each start changes all ETags and wakes all waiting jobs";
}

/** The WAL usually has the URI of the storage. */
export function parameterWarnings({ storage, wal, files }: Settings): string[] {
  const warnings = [storage, wal, files].flatMap((place) => (place?.kind === "bucket" ? ignoredParameterWarnings(place.config) : []));
  return [...new Set(warnings)];
}
