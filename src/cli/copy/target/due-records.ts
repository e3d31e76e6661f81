/** Says so if retention or expiry is about to remove what a copy has stored. */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import { DUE_WITHIN_MS } from "../../../node/ops/restore/due-streams.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import { parsePicoTimestamp } from "../../../wire/rfc3339.ts";
import type { SettingValue } from "../../../wire/setting.ts";
import { toStored } from "../../../wire/stream-settings.ts";
import type { CopyPlan } from "../plan/copy-plan.ts";
import { PARTITIONS_AT_ONCE } from "../source/original.ts";
import { removingSettings } from "./target.ts";

const REMEDY = "to keep them, copy again with --no-retention, under a new name with --as";

/** Call it last. It goes by the target's settings, because a target that already existed keeps its own despite `--no-retention`. */
export async function reportDueRecords(plan: CopyPlan, configBefore: JsonObject): Promise<void> {
  const { target, progress, clock, keepsOffsets, keepsRetention, isBackup, problems, report } = plan;
  const config = await target.config();
  const hasCopiedNothing = progress.recordCount === 0;
  if (keepsRetention && hasCopiedNothing && removingSettings(config, configBefore).length === 0) return;
  // Such a command was repeated only to keep the records, and has not done that.
  const isInVain = !keepsRetention && hasCopiedNothing && keepsOffsets && isBackup;
  const warn = isInVain ? (text: string) => problems.push(text) : report;
  const dueByMs = clock.nowMs() + DUE_WITHIN_MS;
  const { retention } = toStored(config as Readonly<Record<string, SettingValue>>);
  const { ms: ageMsMax = null, bytes: bytesMax = null } = retention ?? {};
  const isTooOld = ageMsMax !== null && (await oldestTimestampMs(plan)) + ageMsMax < dueByMs;
  const isTooLarge = bytesMax !== null && progress.storedBytes.values().some((bytes) => bytes > bytesMax);
  if (isTooOld || isTooLarge) warn(`retention is about to remove records of ${target.name}; ${REMEDY}`);

  const state = await target.head();
  const expiresAtMs = parsePicoTimestamp(state.get(PICO_HEADERS.expiresAt) ?? "") ?? Number.POSITIVE_INFINITY;
  const ttlMs = 1000 * Number(state.get(PICO_HEADERS.ttl) ?? Number.POSITIVE_INFINITY);
  if (expiresAtMs < dueByMs || ttlMs < DUE_WITHIN_MS) warn(`expiry is about to delete ${target.name} with all records; ${REMEDY}`);
  const hasLimit = retention !== undefined || Number.isFinite(Math.min(expiresAtMs, ttlMs));
  if (!keepsRetention && hasLimit) report(`${target.name} already existed, so it keeps its retention or expiry despite --no-retention`);
}

/** Asks the original, because the target may have trimmed its oldest records already. */
async function oldestTimestampMs({ original, keepsOffsets, clock }: CopyPlan): Promise<number> {
  if (!keepsOffsets) return clock.nowMs();
  const records = await mapConcurrently(original.partitions, PARTITIONS_AT_ONCE, ({ remote, start, tail }) =>
    remote.firstRecordIn(start, tail),
  );
  return Math.min(...records.map((record) => record?.timestamp ?? Number.POSITIVE_INFINITY));
}
