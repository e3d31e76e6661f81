/** Walks the chain of entries that share a key in an ordered queue. `entries.ts` states the invariants of a chain. Pure. */
import type { Entry } from "./entry.ts";

export function isOut({ state }: Pick<Entry, "state">): boolean {
  return state === "reserved" || state === "leased";
}

/** The leases of a run end at the same time. Ending them from the first on keeps their order if they become dead letters. */
export function firstExpiredOfKey(expired: Entry, nowMs: number): Entry {
  let first = expired;
  for (let entry = expired.previous; entry !== null; entry = entry.previous) {
    if (entry.state === "leased" && entry.pauseCount === 0 && entry.dueAtMs <= nowMs) first = entry;
  }
  return first;
}

export function headOf(entry: Entry): Entry {
  let head = entry;
  while (head.previous !== null) head = head.previous;
  return head;
}

export function isKeyFree(head: Entry): boolean {
  for (let entry = head.next; entry !== null; entry = entry.next) {
    if (isOut(entry)) return false;
    if (entry.leaseId === 0) break;
  }
  return true;
}
