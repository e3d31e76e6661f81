/**
 * Decides which silent nodes to fence and which fenced nodes to recover. Pure. Each node decides independently, and it is safe
 * for two to decide the same: a fence is applied once, and one of two recovering nodes yields.
 */

import { type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { isSameWal } from "../../domain/identity/wal-identity.ts";
import { OWNER_SILENCE_MS, RECOVERY_RETRY_MS, RECOVERY_UNCLAIMED_MS } from "../../domain/limits.ts";
import { type HeartbeatObservation, isSilent } from "../../metadata/membership/failure-detector.ts";
import type { RecoveryReport } from "../../metadata/membership/heartbeat-monitor.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import { LISTENER_KINDS } from "./router.ts";

/** The likely successor starts prefetching a silent node's WAL this long before the node can be fenced. */
export const RECOVERY_LEAD_MS = 2000;
/** If none of a fenced node's WAL is committed for this long, any node may recover it, even if another reports doing so. */
export const RECOVERY_STUCK_MS = 60_000;
/** Maximum number of failed nodes that one node recovers concurrently. */
export const RECOVERIES_MAX = 2;

/** What this node has observed about a registration, in addition to its entry. Times are monotonic. */
export interface FailoverKnowledge {
  /** Returns null if the registration has not been polled. */
  observation(name: RegistrationName): HeartbeatObservation | null;
  /** Whether the node's process seems to have exited after the heartbeat with this counter. */
  hasExited(name: RegistrationName, counter: number): boolean;
  /** Whether the node, which may be this one, currently fails to write to the store. */
  isStoreFailing(name: RegistrationName): boolean;
  /** Whether no peer can forward requests to the node, which may be this one. */
  isUnreachable(name: RegistrationName): boolean;
  /** See `OwnerLiveness.memoryShortageOf`. */
  memoryShortage(name: RegistrationName): number;
  zone(name: RegistrationName): string | null;
  /** When this node first saw the fence, or last saw more of the victim's WAL committed. */
  progressMs(victim: RegistrationName): number;
  /** The latest heartbeat report that another node is recovering the victim, or null if there is none. */
  recovery(victim: RegistrationName): RecoveryReport | null;
  /** When this node last failed to recover the victim, or null if it has not failed. */
  failedMs(victim: RegistrationName): number | null;
  /** This node's running recovery of the victim, or null if there is none. */
  running(victim: RegistrationName): RunningRecovery | null;
}

export interface RunningRecovery {
  readonly startedMs: number;
  readonly isReplacement: boolean;
}

export interface PlannedRecovery {
  readonly victim: RegistrationName;
  /**
   * True if this recovery replaces one that another node stopped reporting. It yields if that node turns out to be merely slow.
   * False if the other recovery is stuck, because that node may keep reporting it without ever making progress.
   */
  readonly isReplacement: boolean;
}

export interface FailoverInput {
  readonly nowMs: number;
  readonly self: RegistrationEntry;
  /** The registrations in the view. Ended ones are ignored. */
  readonly registrations: readonly RegistrationEntry[];
  /** Returns a node's current slots. 0 means that it should own no streams. */
  readonly slotsOf: (nodeId: number) => number;
  readonly knowledge: FailoverKnowledge;
}

export interface FailoverPlan {
  /** Silent or exited nodes whose WAL this node can take over, each with its stalled heartbeat counter. */
  readonly fence: readonly { readonly victim: RegistrationName; readonly counter: number }[];
  /** Fenced nodes to start recovering now. */
  readonly recover: readonly PlannedRecovery[];
  /** Replacement recoveries to abandon because the original node was merely slow. Running both would slow both down. */
  readonly leave: readonly RegistrationName[];
  /** Silent nodes whose WAL this node cannot reach, and fenced ones that no node can recover. Their streams are unavailable until they return. */
  readonly stranded: readonly RegistrationEntry[];
  /** A live node that will soon be fenced if it stays silent or cut off from the store, and that this node would be first to recover. */
  readonly suspect: RegistrationEntry | null;
}

export function planFailover(input: FailoverInput): FailoverPlan {
  const { self, registrations, knowledge } = input;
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
      const observation = knowledge.observation(name);
      if (observation === null) continue;
      if (!isSilent(observation) && !knowledge.hasExited(name, observation.counter)) continue;
      if (canTakeOver(self, entry)) plan.fence.push({ victim: name, counter: observation.counter });
      else plan.stranded.push(entry);
    } else if (knowledge.running(name) !== null) {
      if (shouldYield(entry, input)) plan.leave.push(name);
    } else if (!registrations.some((other) => canSucceed(other, entry))) {
      plan.stranded.push(entry);
    } else if (running < RECOVERIES_MAX && isOurTurn(entry, input)) {
      plan.recover.push({ victim: name, isReplacement: knowledge.recovery(name) !== null && !isStuck(name, input) });
      running += 1;
    }
  }
  return { ...plan, suspect: running < RECOVERIES_MAX ? firstSuspect(input) : null };
}

function firstSuspect(input: FailoverInput): RegistrationEntry | null {
  const { self, registrations, knowledge } = input;
  const suspects = registrations.filter(({ name, state }) => {
    const observation = state === "live" && !sameRegistration(name, self.name) ? knowledge.observation(name) : null;
    if (observation === null) return false;
    if (knowledge.isStoreFailing(name) && !knowledge.isStoreFailing(self.name)) return true;
    return observation.stalledMs >= Math.max(OWNER_SILENCE_MS, observation.thresholdMs - RECOVERY_LEAD_MS);
  });
  return suspects.sort(byName).find((suspect) => rankOf(self.name, candidatesFor(suspect, input)) === 0) ?? null;
}

/** Whether `taker` can reach and take over the WAL. A local WAL belongs only to the holder of its lock, regardless of heartbeats. */
export function canTakeOver(taker: RegistrationEntry, { wal }: RegistrationEntry): boolean {
  return wal.kind !== "local" && wal.kind === taker.wal.kind && isSameWal(wal.description, taker.wal.description);
}

/** Whether `other` is live and can recover the victim, by a takeover or as the next run of the same node. */
export function canSucceed(other: RegistrationEntry, victim: RegistrationEntry): boolean {
  if (other.state !== "live" || sameRegistration(other.name, victim.name)) return false;
  return other.name.nodeId === victim.name.nodeId || canTakeOver(other, victim);
}

/** Candidates take turns by rank. Each starts once no node has reported the recovery for long enough. */
function isOurTurn(victim: RegistrationEntry, input: FailoverInput): boolean {
  const { nowMs, self, knowledge } = input;
  const { name } = victim;
  if (!canTakeOver(self, victim)) return false;
  const failedMs = knowledge.failedMs(name);
  if (failedMs !== null && nowMs - failedMs < RECOVERY_RETRY_MS) return false;
  if (isStuck(name, input)) return true;
  const progressMs = knowledge.progressMs(name);
  const rank = rankOf(self.name, candidatesFor(victim, input));
  const report = knowledge.recovery(name);
  if (report === null) return nowMs - progressMs >= rank * RECOVERY_UNCLAIMED_MS;
  return nowMs - Math.max(progressMs, report.seenMs) >= Math.max(1, rank) * RECOVERY_UNCLAIMED_MS;
}

/** Whether none of the victim's WAL has been committed for a long time, by any node. */
function isStuck(victim: RegistrationName, { nowMs, knowledge }: FailoverInput): boolean {
  return nowMs - knowledge.progressMs(victim) >= RECOVERY_STUCK_MS;
}

/** Whether the node that this one replaced is reporting the recovery again and ranks higher. */
function shouldYield(victim: RegistrationEntry, input: FailoverInput): boolean {
  const { self, knowledge } = input;
  const running = knowledge.running(victim.name);
  const report = knowledge.recovery(victim.name);
  if (running?.isReplacement !== true || report === null || report.seenMs <= running.startedMs) return false;
  if (isStuck(victim.name, input)) return false;
  const candidates = candidatesFor(victim, input);
  const rank = rankOf(report.by, candidates);
  return rank >= 0 && rank < rankOf(self.name, candidates);
}

function rankOf(name: RegistrationName, candidates: readonly RegistrationEntry[]): number {
  return candidates.findIndex((candidate) => sameRegistration(candidate.name, name));
}

/**
 * Ranks the live, responsive nodes that can reach the victim's WAL. First comes a later incarnation of the victim's node, which
 * recovers it anyway; then nodes that have slots and serve all of the victim's protocols; then the rest; then those that no peer
 * reaches; and last those that cannot write to the store. Ties go to the node that is least short of memory, then to one in the
 * victim's zone, and then to the lowest node id.
 */
function candidatesFor(victim: RegistrationEntry, { registrations, slotsOf, knowledge }: FailoverInput): RegistrationEntry[] {
  const priority = (entry: RegistrationEntry) => {
    if (knowledge.isStoreFailing(entry.name)) return -2;
    if (entry.name.nodeId === victim.name.nodeId) return 2;
    if (knowledge.isUnreachable(entry.name)) return -1;
    return slotsOf(entry.name.nodeId) > 0 && servesClientsOf(victim, entry) ? 1 : 0;
  };
  const zone = knowledge.zone(victim.name);
  const nearness = ({ name }: RegistrationEntry): number => (zone !== null && knowledge.zone(name) === zone ? 1 : 0);
  const shortage = ({ name }: RegistrationEntry): number => knowledge.memoryShortage(name);
  return registrations
    .filter((entry) => entry.state === "live" && canTakeOver(entry, victim))
    .filter(({ name }) => (knowledge.observation(name)?.stalledMs ?? 0) < OWNER_SILENCE_MS)
    .sort(
      (left, right) =>
        priority(right) - priority(left) || shortage(left) - shortage(right) || nearness(right) - nearness(left) || byName(left, right),
    );
}

/** Whether `successor` has a listener for every protocol that the first registration serves. */
export function servesClientsOf({ addresses }: RegistrationEntry, successor: RegistrationEntry): boolean {
  return LISTENER_KINDS.every((kind) => addresses[kind] === null || successor.addresses[kind] !== null);
}

function byName({ name: left }: RegistrationEntry, { name: right }: RegistrationEntry): number {
  return left.nodeId - right.nodeId || left.nodeEpoch - right.nodeEpoch;
}
