/** Finds what a cluster has lost, by comparing it with the generations in its archive. */

import { parsePayloadKey } from "../../../metadata/state/payload-key.ts";
import type { Archive, Generation } from "./archive.ts";
import type { Item, Loss } from "./archive-format.ts";
import type { Address } from "./item-copy.ts";
import { describeLostPayload, findLostPayloads } from "./lost-payloads.ts";
import type { CopiedSetup } from "./rounds.ts";
import type { CopyDeps } from "./setup.ts";
import type { Source } from "./source.ts";

export interface Losses {
  readonly losses: readonly Loss[];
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
  const add = (key: string, state: Loss["state"], message: string): void => {
    const isAccepted = isForced || previousLosses.get(key)?.state === "accepted";
    losses.push({ key, state: isAccepted ? "accepted" : state, message });
  };
  const hasCopy = (item: Item): boolean => archive.faultOf(item) === null;
  const addItem = (item: Item, problem: string): void => {
    const { store, key } = archive.addressOf(item);
    add(item.key, "lost", hasCopy(item) ? `${problem}; put back its copy, ${store.description}/${key}` : problem);
  };

  for (const { item, fault } of copied.faultyItems) addItem(item, fault.message);
  for (const { key, message } of [...copied.lostRecords, ...copied.unreadableTables]) add(key, "lost", message);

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
  for (const loss of undecided.flatMap((key) => previousLosses.get(key) ?? [])) add(loss.key, loss.state, loss.message);
  const undecidedItems = undecided.flatMap((key) => archive.recordedItems.get(key) ?? []);
  return { losses, keptPayloads: [...lost, ...undecidedItems].filter(hasCopy) };
}
