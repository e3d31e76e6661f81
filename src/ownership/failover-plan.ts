/**
 * What to do about nodes that are silent: whom to fence, and which of the fenced ones to recover. Pure; each node decides
 * by itself, and two that decide alike do no harm: a fence is applied once, and of two recoverers one gives way.
 */

import { type RegistrationName, sameRegistration } from "../lib/identity/registration.ts";
import { isSameWal } from "../lib/identity/wal-identity.ts";
import { OWNER_SILENCE_MS, RECOVERY_RETRY_MS, RECOVERY_UNNAMED_MS } from "../lib/limits.ts";
import { isSilent, type Sighting } from "../metadata/membership/failure-detector.ts";
import type { RecoveryNews } from "../metadata/membership/heartbeat-monitor.ts";
import type { RegistrationEntry } from "../metadata/state/entries.ts";
import { LISTENER_KINDS } from "./router.ts";

/** So long before a silent node may be fenced, its heir begins to read its WAL. */
export const RECOVERY_LEAD_MS = 2000;
/** Fenced, and none of its WAL committed for this long, it is recovered by whoever comes, though another says that it is at it. */
export const RECOVERY_STUCK_MS = 60_000;
/** Failed nodes that one node recovers at once. */
export const RECOVERIES_MAX = 2;

/** What is known of a registration beside its entry; times are monotonic. */
export interface FailoverKnowledge {
  /** Null for one that was not looked at. */
  sighting(name: RegistrationName): Sighting | null;
  /** When this node first saw that it is fenced, or last that more of its WAL was committed since. */
  progressMs(victim: RegistrationName): number;
  /** When and by whom another node's heartbeat last said that it is recovered; null: none did. */
  recovery(victim: RegistrationName): RecoveryNews | null;
  /** When this node last failed to recover it; null: it did not. */
  failedMs(victim: RegistrationName): number | null;
  /** This node is at it; null: it is not. */
  running(victim: RegistrationName): RunningRecovery | null;
}

export interface RunningRecovery {
  readonly startedMs: number;
  readonly isReplacement: boolean;
}

export interface PlannedRecovery {
  readonly victim: RegistrationName;
  /**
   * It is begun in place of another node's, which was not heard of any more, and left to that one if it was only slow. Not where nothing came
   * of the other's for long: that one may never get on, and goes on to say that it is at it.
   */
  readonly isReplacement: boolean;
}

export interface FailoverFacts {
  readonly nowMs: number;
  readonly self: RegistrationEntry;
  /** Of the view; those that have ended count for nothing. */
  readonly registrations: readonly RegistrationEntry[];
  /** Of a node, as it has them now; 0: it is to have no streams. */
  readonly slotsOf: (nodeId: number) => number;
  readonly knowledge: FailoverKnowledge;
}

export interface FailoverPlan {
  /** Silent ones whose WAL can be taken over, with the counter that stood still. */
  readonly fence: readonly { readonly victim: RegistrationName; readonly counter: number }[];
  /** Fenced ones whose recovery is to begin now. */
  readonly recover: readonly PlannedRecovery[];
  /** Those that this node began to recover in place of another one, which was only slow: each would make the other slower. */
  readonly leave: readonly RegistrationName[];
  /** Silent ones whose WAL is out of reach: their streams wait for them. */
  readonly stranded: readonly RegistrationEntry[];
  /** A live one that is fenced soon if it stays silent, and whose recovery this node would begin at once. */
  readonly suspect: RegistrationEntry | null;
}

export function planFailover(facts: FailoverFacts): FailoverPlan {
  const { self, registrations, knowledge } = facts;
  const plan = {
    fence: [] as { victim: RegistrationName; counter: number }[],
    recover: [] as PlannedRecovery[],
    leave: [] as RegistrationName[],
    stranded: [] as RegistrationEntry[],
  };
  let running = 0;
  for (const { name } of registrations) if (knowledge.running(name) !== null) running += 1;
  for (const entry of [...registrations].sort(byName)) {
    const { name, state } = entry;
    if (state === "ended" || sameRegistration(name, self.name)) continue;
    if (state === "live") {
      const sighting = knowledge.sighting(name);
      if (sighting === null || !isSilent(sighting)) continue;
      if (canTakeOver(self, entry)) plan.fence.push({ victim: name, counter: sighting.counter });
      else plan.stranded.push(entry);
    } else if (knowledge.running(name) !== null) {
      if (isAnothersTurn(entry, facts)) plan.leave.push(name);
    } else if (running < RECOVERIES_MAX && isOurTurn(entry, facts)) {
      plan.recover.push({ victim: name, isReplacement: knowledge.recovery(name) !== null && !isStuck(name, facts) });
      running += 1;
    }
  }
  return { ...plan, suspect: running < RECOVERIES_MAX ? firstSuspect(facts) : null };
}

function firstSuspect(facts: FailoverFacts): RegistrationEntry | null {
  const { self, registrations, knowledge } = facts;
  const suspects = registrations.filter(({ name, state }) => {
    const sighting = state === "live" && !sameRegistration(name, self.name) ? knowledge.sighting(name) : null;
    return sighting !== null && sighting.stillMs >= Math.max(OWNER_SILENCE_MS, sighting.neededMs - RECOVERY_LEAD_MS);
  });
  return suspects.sort(byName).find((suspect) => rankOf(self.name, candidatesFor(suspect, facts)) === 0) ?? null;
}

/** Whether `taker` reaches the WAL, and may take it: one on a local disk is its lock's holder's alone, whatever the heartbeats say. */
export function canTakeOver(taker: RegistrationEntry, { wal }: RegistrationEntry): boolean {
  return wal.kind !== "local" && wal.kind === taker.wal.kind && isSameWal(wal.description, taker.wal.description);
}

/** The candidates come one after the other, each if nobody has been at it for long enough. */
function isOurTurn(victim: RegistrationEntry, facts: FailoverFacts): boolean {
  const { nowMs, self, knowledge } = facts;
  const { name } = victim;
  if (!canTakeOver(self, victim)) return false;
  const failedMs = knowledge.failedMs(name);
  if (failedMs !== null && nowMs - failedMs < RECOVERY_RETRY_MS) return false;
  if (isStuck(name, facts)) return true;
  const progressMs = knowledge.progressMs(name);
  const rank = rankOf(self.name, candidatesFor(victim, facts));
  const news = knowledge.recovery(name);
  if (news === null) return nowMs - progressMs >= rank * RECOVERY_UNNAMED_MS;
  return nowMs - Math.max(progressMs, news.seenMs) >= Math.max(1, rank) * RECOVERY_UNNAMED_MS;
}

/** Nothing was committed for long, whoever is at it. */
function isStuck(victim: RegistrationName, { nowMs, knowledge }: FailoverFacts): boolean {
  return nowMs - knowledge.progressMs(victim) >= RECOVERY_STUCK_MS;
}

/** The one in whose place this node began is heard of again, and comes before it. */
function isAnothersTurn(victim: RegistrationEntry, facts: FailoverFacts): boolean {
  const { self, knowledge } = facts;
  const running = knowledge.running(victim.name);
  const news = knowledge.recovery(victim.name);
  if (running?.isReplacement !== true || news === null || news.seenMs <= running.startedMs) return false;
  if (isStuck(victim.name, facts)) return false;
  const candidates = candidatesFor(victim, facts);
  const rank = rankOf(news.by, candidates);
  return rank >= 0 && rank < rankOf(self.name, candidates);
}

function rankOf(name: RegistrationName, candidates: readonly RegistrationEntry[]): number {
  return candidates.findIndex((candidate) => sameRegistration(candidate.name, name));
}

/**
 * Live nodes that are heard of and reach its WAL, of which one gets its streams: a later life of its own node, which is at it anyway; then those
 * that are to have streams and serve all its clients, and the others behind them; of equals the one with the lowest id.
 */
function candidatesFor(victim: RegistrationEntry, { registrations, slotsOf, knowledge }: FailoverFacts): RegistrationEntry[] {
  const worth = (entry: RegistrationEntry) => {
    if (entry.name.nodeId === victim.name.nodeId) return 2;
    return slotsOf(entry.name.nodeId) > 0 && servesClientsOf(victim, entry) ? 1 : 0;
  };
  return registrations
    .filter((entry) => entry.state === "live" && canTakeOver(entry, victim))
    .filter(({ name }) => (knowledge.sighting(name)?.stillMs ?? 0) < OWNER_SILENCE_MS)
    .sort((left, right) => worth(right) - worth(left) || byName(left, right));
}

/** Whether `heir` has a listener for each protocol that the other one serves. */
export function servesClientsOf({ addresses }: RegistrationEntry, heir: RegistrationEntry): boolean {
  return LISTENER_KINDS.every((kind) => addresses[kind] === null || heir.addresses[kind] !== null);
}

function byName({ name: left }: RegistrationEntry, { name: right }: RegistrationEntry): number {
  return left.nodeId - right.nodeId || left.nodeEpoch - right.nodeEpoch;
}
