/** Finds what a cluster has lost, by comparing it with the generations in its archive. */

import { describeObject } from "../../../../io/storage/object-store.ts";
import { parsePayloadKey } from "../../../../metadata/state/payload-key.ts";
import type { Obstacle } from "../../../consistency/obstacles.ts";
import type { Archive, Generation } from "../archive/archive.ts";
import type { CopiedSetup } from "../capture/rounds.ts";
import type { Source } from "../capture/source.ts";
import type { Item, Loss } from "../core/archive-format.ts";
import type { Address } from "../core/item-copy.ts";
import { lostItem, lostTable } from "../core/obstacles.ts";
import type { CopyDeps } from "../core/setup.ts";
import { findVanishedTables } from "./earlier-tables.ts";
import { describeLostPayload, findLostPayloads } from "./lost-payloads.ts";

const KEPT_COPY = "backups go on without it, and its copy stays in the archive only while the cluster refers to it";

export interface Losses {
  readonly losses: readonly Loss[];
  /** Those that no earlier backup has accepted. */
  readonly obstacles: readonly Obstacle[];
  /** Whether some of them are records of which neither the cluster nor the archive has an intact copy. */
  readonly lacksRecords: boolean;
  /** Payloads that only the archive still has, and that the new generation may need. */
  readonly keptPayloads: readonly Item[];
}

/** With `isForced`, every loss is accepted. It stays so in later generations, until it is repaired. */
export async function findLosses(
  deps: CopyDeps,
  source: Source,
  archive: Archive,
  previous: Generation | undefined,
  copied: CopiedSetup,
  { isForced, isVerifying }: { readonly isForced: boolean; readonly isVerifying: boolean },
): Promise<Losses> {
  const previousLosses = new Map(previous?.losses?.map((loss) => [loss.key, loss]));
  const losses: Loss[] = [];
  const obstacles: Obstacle[] = [];
  let lacksRecords = false;
  const add = (key: string, obstacle: Obstacle, isOfRecords = false): void => {
    const wasAccepted = previousLosses.get(key)?.state === "accepted";
    losses.push({ key, state: isForced || wasAccepted ? "accepted" : "lost", message: obstacle.message });
    if (wasAccepted) return;
    obstacles.push(obstacle);
    lacksRecords ||= isOfRecords;
  };
  const hasCopy = (item: Item): boolean => archive.faultOf(item) === null;
  const addItem = (item: Item, problem: string, isOfRecords = false): void => {
    const { store, key } = archive.addressOf(item);
    const message = `${problem}; put back its copy, ${describeObject(store, key)}`;
    const remedy = "until then, nothing is deleted from the archive";
    if (hasCopy(item)) add(item.key, { kind: "lost_object", message, remedy, consequence: KEPT_COPY });
    else add(item.key, lostItem(problem, "put an intact copy in its place"), isOfRecords);
  };

  for (const lost of copied.lostRecords) add(lost.key, lost, true);
  for (const { item, fault } of copied.faultyItems) addItem(item, fault.message, item.store === "objects");
  for (const { key, message } of copied.unreadableTables) add(key, lostTable(message));
  for (const [key, obstacle] of findVanishedTables(source, previous, copied)) add(key, obstacle);

  const vanishedKeys = new Set([...(previous?.items ?? []).map(({ key }) => key), ...previousLosses.keys()]);
  for (const { key } of [...copied.image.items, ...losses]) vanishedKeys.delete(key);
  const earlier = previous === undefined || isVerifying ? null : { atMs: previous.atMs, vanishedKeys };
  const copyOf = (key: string): Address => archive.addressOf({ store: "objects", key });
  const { lost, unreadScopeIds } = await findLostPayloads(deps, source, copied, copyOf, earlier);
  for (const item of lost) {
    addItem(item, describeLostPayload(source, item));
    vanishedKeys.delete(item.key);
  }
  const undecided = [...vanishedKeys].filter((key) => unreadScopeIds.has(parsePayloadKey(deps.clusterId, key)?.scopeId ?? 0));
  // The next backup decides about these. Until then they keep their copies, and any earlier result.
  for (const loss of undecided.flatMap((key) => previousLosses.get(key) ?? [])) add(loss.key, lostItem(loss.message, "repair that"));
  const undecidedItems = undecided.flatMap((key) => archive.recordedItems.get(key) ?? []);
  return { losses, obstacles, lacksRecords, keptPayloads: [...lost, ...undecidedItems].filter(hasCopy) };
}
