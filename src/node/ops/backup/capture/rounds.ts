/**
 * Copies a setup while its nodes run.
 *
 * Each round copies one moment (`moment.ts`), and then the items of that moment which the destination lacks. The first round only copies
 * the bulk. A later one is complete if the nodes have deleted nothing that it needs. Rounds get shorter, so no GC hold is needed.
 *
 * An item that is missing may just have been replaced. It is a fault of the setup only if a later moment still needs it. Lost records
 * count only if a later moment lacks them too, because a listing of a busy WAL can miss a segment.
 *
 * The metadata does not list payloads, so a round lists them after its moment. But a node may have trimmed a record since that moment, and
 * swept its payload. So a listing is complete only together with the one before it:
 *
 * - A payload that is older than the earlier listing was copied then, or was swept before this moment and is not needed.
 * - A newer payload cannot be swept until a command closes its period, and the command log shows whether one did.
 */
import type { LogRow } from "../../../../io/sql/sql-store.ts";
import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { unavailable } from "../../../../lib/errors.ts";
import { scopeExists } from "../../../../metadata/apply/payload.ts";
import { decodeBatch } from "../../../../metadata/commands/command-format.ts";
import type { MetadataLog } from "../../../../metadata/metadata-log.ts";
import { objectPrefix } from "../../../../metadata/state/entries.ts";
import { parsePayloadKey, payloadsPrefix } from "../../../../metadata/state/payload-key.ts";
import type { View } from "../../../../metadata/state/view.ts";
import type { Image, Item } from "../core/archive-format.ts";
import { type Address, CONCURRENT_COPIES, checkSize, type Fault, forEachItem, type ItemTask } from "../core/item-copy.ts";
import type { CopyDeps } from "../core/setup.ts";
import { type Contents, findContents, listSizes, type UnreadableTable } from "./contents.ts";
import { type LoadedDump, readLogAbove } from "./dump.ts";
import type { LostRecords } from "./lost-records.ts";
import { copyMoment, type Moment } from "./moment.ts";
import type { Source } from "./source.ts";

const ROUNDS_MAX = 20;

/** An archive, or an empty setup. */
export interface Destination {
  /**
   * Called once, before anything is copied. Throws `settings` if this cluster must not be copied here. After an obstacle that is not passed,
   * the destination writes nothing and only checks the originals, so that the refusal can name the other obstacles too.
   */
  begin(metadata: MetadataLog): Promise<void>;
  /** Returns the item with the size that an earlier backup recorded, if there is one. The original may have been truncated since. */
  asRecorded?(item: Item): Item;
  /** Whether a copy of the right size is there. */
  has(item: Item): Promise<boolean>;
  /** Returns the fault of the original, or null once the copy is durable. */
  copy(task: ItemTask, from: Address): Promise<Fault | null>;
}

/** An item that the source needs, but does not have intact. */
export interface FaultyItem {
  readonly item: Item;
  readonly fault: Fault;
  /** The destination has it from an earlier run. */
  readonly hasCopy: boolean;
}

export interface CopiedSetup extends Pick<Contents, "listingFailure" | "warnings"> {
  /** The destination has all of its items. */
  readonly image: Image;
  readonly copy: LoadedDump;
  readonly faultyItems: readonly FaultyItem[];
  readonly unreadableTables: readonly UnreadableTable[];
  readonly lostRecords: readonly LostRecords[];
}

/** `opened` closes the result. Throws `settings` for a wrong location, and `unavailable` if the nodes delete faster than it copies. */
export async function copyInRounds(
  deps: CopyDeps,
  source: Source,
  destination: Destination,
  opened: AsyncDisposableStack,
): Promise<CopiedSetup> {
  const rounds = new Rounds(deps, source, destination);
  for (let round = 1; round <= ROUNDS_MAX; round++) {
    await using openedInRound = new AsyncDisposableStack();
    const copied = await rounds.next(await copyMoment(deps, source, round > 1, openedInRound));
    if (copied === null) continue;
    opened.use(openedInRound.move());
    return copied;
  }
  throw unavailable(`the nodes deleted objects during each of ${ROUNDS_MAX} attempts; run pico admin gc hold, and then this command again`);
}

class Rounds {
  /** The keys of the items that the destination has, and that were found in the source. */
  readonly #done = new Set<string>();
  /** The items, the versions of tables and the records that were missing or damaged in an earlier round. */
  readonly #suspects = new Set<string>();
  /** The log index and the listed payloads of the previous round. */
  #previous: { readonly index: number; readonly payloadSizes: ReadonlyMap<string, number> } | null = null;

  constructor(
    private readonly deps: CopyDeps,
    private readonly source: Source,
    private readonly destination: Destination,
  ) {}

  /** Returns null if another round is needed. */
  async next({ atMs, copy, segments, lostRecords }: Moment): Promise<CopiedSetup | null> {
    const { source, destination } = this;
    const { view } = copy.metadata;
    const previous = this.#previous;
    const contents = await findContents(source, copy.metadata);
    const { tableFiles, unreadableTables, listingFailure, warnings } = contents;
    if (previous === null) await destination.begin(copy.metadata);

    const payloadSizes = await listSizes(source.objects, payloadsPrefix(this.deps.clusterId));
    this.#previous = { index: view.appliedIndex, payloadSizes };
    const payloads = this.#payloadsOf(view, new Map([...(previous?.payloadSizes ?? []), ...payloadSizes]));
    const wanted = [...contents.required, ...contents.optional, ...payloads].map((item) => destination.asRecorded?.(item) ?? item);
    const faults = await this.#copyItems(wanted, payloadSizes);

    const faultyItems = faultsThatMatter(faults, contents, payloads);
    const suspects = [
      ...faultyItems.map(({ item }) => item.key),
      ...unreadableTables.map(({ key, version }) => `${key} ${version}`),
      ...lostRecords.map(({ key }) => key),
    ];
    const areFaultsConfirmed = suspects.every((suspect) => this.#suspects.has(suspect));
    for (const suspect of suspects) this.#suspects.add(suspect);
    if (previous === null || !areFaultsConfirmed) return null;
    if (mayClosePayloads(await readLogAbove(source.database, previous.index), view)) return null;

    const items = wanted.filter(({ key }) => faults.get(key)?.hasCopy ?? true);
    const image = { atMs, database: await copy.toDump(), segments, items, tableFiles, filesRoot: source.files.description };
    return { image, copy, faultyItems, unreadableTables, lostRecords, listingFailure, warnings };
  }

  #payloadsOf(view: View, sizes: ReadonlyMap<string, number>): Item[] {
    const payloads: Item[] = [];
    for (const [key, sizeBytes] of sizes) {
      const name = parsePayloadKey(this.deps.clusterId, key);
      if (name !== null && scopeExists(view, name.scopeId)) payloads.push({ store: "objects", key, sizeBytes });
    }
    return payloads;
  }

  /** Copies the items that the destination lacks, and checks that the source still has the others. Returns the faults by key. */
  async #copyItems(items: readonly Item[], payloadSizes: ReadonlyMap<string, number>): Promise<Map<string, FaultyItem>> {
    const { deps, source, destination } = this;
    const { clusterId } = deps;
    const faults = new Map<string, FaultyItem>();
    const record = (item: Item, fault: Fault | null, hasCopy: boolean): void => {
      if (fault === null) this.#done.add(item.key);
      else faults.set(item.key, { item, fault, hasCopy });
    };
    const present: Item[] = [];
    const absent: Item[] = [];
    await mapConcurrently(items, CONCURRENT_COPIES, async (item) => {
      if (this.#done.has(item.key)) return;
      if (await destination.has(item)) present.push(item);
      else absent.push(item);
    });

    const objectSizes = present.length === 0 ? null : await listSizes(source.objects, objectPrefix(clusterId));
    await mapConcurrently(present, CONCURRENT_COPIES, async (item) => {
      const original = originalOf(source, item);
      const foundBytes = objectSizes?.get(item.key) ?? payloadSizes.get(item.key) ?? (await original.store.size(item.key));
      record(item, checkSize({ clusterId, item }, original, foundBytes), true);
    });
    await forEachItem(deps, "copying", absent, async (task) => {
      record(task.item, await destination.copy(task, originalOf(source, task.item)), false);
    });
    return faults;
  }
}

export function originalOf(source: Pick<Source, "objects" | "files">, { store, key }: Item): Address {
  return { store: source[store], key };
}

/** A listed payload that is missing has been swept, and a table's earlier snapshots may expire at any time. */
function faultsThatMatter(faults: ReadonlyMap<string, FaultyItem>, { required }: Contents, payloads: readonly Item[]): FaultyItem[] {
  const faultsOf = (items: readonly Item[]): FaultyItem[] => items.flatMap(({ key }) => faults.get(key) ?? []);
  return [...faultsOf(required), ...faultsOf(payloads).filter(({ fault }) => fault.kind === "damaged")];
}

/** `rows` is null if they have been truncated. */
function mayClosePayloads(rows: readonly LogRow[] | null, view: View): boolean {
  if (rows === null) return true;
  return rows.some((row) =>
    decodeBatch(row.payload, `command log row ${row.index}`).commands.some(
      (command) => command.type === "close_payloads" && scopeExists(view, command.scopeId),
    ),
  );
}
