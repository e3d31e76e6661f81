/**
 * An *archive* is a directory or a bucket with backups of one cluster. Each backup is a *generation*: an image, and the copies that it
 * names. Generations share their copies.
 *
 * Invariants:
 * - An image is written after all of its copies, and deleted before any of them.
 * - Nothing is deleted while an image that must be kept is unreadable, because its copies are then unknown.
 */
import { deleteAll, type ObjectStore, type ReplacingStore } from "../../../../io/storage/object-store.ts";
import { isPicoError, messageOf } from "../../../../lib/errors.ts";
import { manifestKey, parseSnapshotKey, snapshotPrefix } from "../../../../metadata/mirror/object-format.ts";
import { listSizes } from "../capture/contents.ts";
import {
  backupKey,
  backupRoot,
  type Image,
  type ImageOutline,
  type Item,
  listImages,
  outlineOf,
  readOutline,
  type Sibling,
  writeImage,
} from "../core/archive-format.ts";
import { type Address, checkItem, checkSize, copyItem, type Fault, type ItemTask } from "../core/item-copy.ts";
import { isFrozenError } from "./archive-bucket.ts";
import { type DiskRoom, takeRoom } from "./disk-room.ts";

export interface Generation extends ImageOutline {
  readonly index: number;
}

export interface UnreadableGeneration {
  /** The time of the backup, unless the clock had been set back. */
  readonly index: number;
  readonly error: string;
}

export function isReadable(generation: Generation | UnreadableGeneration): generation is Generation {
  return !("error" in generation);
}

export class Archive {
  /** Newest first. */
  readonly generations: (Generation | UnreadableGeneration)[] = [];
  /** What this process has copied into the archive. */
  copiedBytes = 0;
  /** How many of those copies a generation should have had already. */
  repairedCount = 0;
  /** The items of the generations that were there at the start, by key. */
  readonly #recorded = new Map<string, Item>();
  /** What `verify` has found, by the item's key. */
  readonly #damaged = new Map<string, Fault>();

  /** The keys that this process has added, and that no generation names yet. */
  readonly #unfinishedKeys = new Set<string>();

  private constructor(
    readonly store: ReplacingStore,
    private readonly clusterId: string,
    /** The size of each object in the archive, by its key there. */
    private readonly sizes: Map<string, number>,
    private readonly frozenKeys: ReadonlySet<string>,
    private readonly room: DiskRoom | null,
  ) {}

  /** Reads every image, and lists the copies. Throws `incompatible` if a later release wrote an image. */
  static async open(store: ReplacingStore, clusterId: string, room: DiskRoom | null = null): Promise<Archive> {
    const indexes = await listImages(store, clusterId);
    const frozenKeys = new Set<string>();
    const archive = new Archive(store, clusterId, await listSizes(store, `${backupRoot(clusterId)}/`, frozenKeys), frozenKeys, room);
    for (const index of indexes) archive.generations.push(await archive.#readGeneration(index));
    return archive;
  }

  get recordedItems(): ReadonlyMap<string, Item> {
    return this.#recorded;
  }

  addressOf(item: Pick<Item, "store" | "key">): Address {
    return { store: this.store, key: backupKey(this.clusterId, item) };
  }

  /** Returns what is known to be wrong with the item's copy, without reading it. */
  faultOf(item: Item): Fault | null {
    const address = this.addressOf(item);
    return this.#damaged.get(item.key) ?? checkSize({ clusterId: this.clusterId, item }, address, this.sizes.get(address.key) ?? null);
  }

  /** Whether the copy is in a storage class such as Glacier. It is not copied again, because the bucket's owner may want it there. */
  isFrozen(item: Item): boolean {
    return this.frozenKeys.has(this.addressOf(item).key);
  }

  /** Reads the item's copy, after which `faultOf` knows of any damage. */
  async verify(task: ItemTask): Promise<void> {
    if (this.faultOf(task.item) !== null || this.isFrozen(task.item)) return;
    const fault = await checkItem(task, this.addressOf(task.item));
    if (fault !== null) this.#damaged.set(task.item.key, fault);
  }

  /** Adds or replaces a copy. Returns the fault of the original, or null once the copy is durable. */
  async copy(task: ItemTask, from: Address, isVerifying: boolean): Promise<Fault | null> {
    const { item } = task;
    const to = this.addressOf(item);
    const replaces = this.sizes.has(to.key);
    if (!replaces && !this.#recorded.has(item.key)) this.#unfinishedKeys.add(to.key);
    const fault = await takeRoom(this.room, item.sizeBytes, () => copyItem(task, from, to, { replaces, isVerifying }));
    if (fault !== null) return fault;
    this.sizes.set(to.key, item.sizeBytes);
    this.#damaged.delete(item.key);
    this.copiedBytes += item.sizeBytes;
    if (this.#recorded.has(item.key)) this.repairedCount += 1;
    return null;
  }

  async addGeneration(image: Image): Promise<void> {
    // The parts of an interrupted image cannot be overwritten, so their index counts as taken.
    let index = image.atMs;
    for (const key of this.sizes.keys()) index = Math.max(index, (this.#imageIndexOf(key) ?? 0) + 1);
    const create: ObjectStore["create"] = (key, bytes) => {
      this.#unfinishedKeys.add(key);
      return takeRoom(this.room, bytes.length, () => this.store.create(key, bytes));
    };
    await writeImage(this.store, create, this.clusterId, index, image);
    this.#unfinishedKeys.clear();
    this.generations.unshift({ ...outlineOf(image), index });
  }

  /** Deletes what this process has added without completing a generation. The archive must be opened again afterwards. */
  async removeUnfinished(): Promise<void> {
    // The last key may be that of a manifest, which must go before its copies.
    await deleteAll(this.store, [...this.#unfinishedKeys].reverse());
  }

  /** Deletes all but the newest generations and the siblings, and then whatever those do not name. Returns why it deleted nothing, or null. */
  async prune(keep: number, siblings: readonly Sibling[]): Promise<string | null> {
    const kept = this.#kept(keep, siblings);
    const keptIndexes = new Set<number | null>(kept.map(({ index }) => index));
    if (!kept.every(isReadable)) return "a generation that must be kept is unreadable";
    const known = new Set(this.generations.map(({ index }) => index));
    if ((await listImages(this.store, this.clusterId)).some((index) => !known.has(index))) return "another backup wrote there meanwhile";
    const expired = this.generations.filter(({ index }) => !keptIndexes.has(index));
    const oldManifests = expired.map(({ index }) => manifestKey(backupRoot(this.clusterId), index));
    await deleteAll(this.store, oldManifests);
    this.generations.splice(0, this.generations.length, ...kept);

    const unused = new Set(this.sizes.keys());
    for (const item of itemsOf(kept)) unused.delete(this.addressOf(item).key);
    const unusedKeys = [...unused].filter((key) => !keptIndexes.has(this.#imageIndexOf(key)));
    await deleteAll(this.store, unusedKeys);
    return null;
  }

  /** The size of what only the generations have that `prune` would delete. */
  prunableBytes(keep: number, siblings: readonly Sibling[]): number {
    return this.#bytesOf(this.generations) - this.#bytesOf(this.#kept(keep, siblings));
  }

  #kept(keep: number, siblings: readonly Sibling[]): (Generation | UnreadableGeneration)[] {
    return this.generations.filter(({ index }, at) => at < keep || siblings.some((sibling) => sibling.index === index));
  }

  #bytesOf(generations: readonly (Generation | UnreadableGeneration)[]): number {
    const indexes = new Set<number | null>(generations.map(({ index }) => index));
    const copies = new Set(itemsOf(generations).map((item) => this.addressOf(item).key));
    let bytes = 0;
    for (const [key, sizeBytes] of this.sizes) if (copies.has(key) || indexes.has(this.#imageIndexOf(key))) bytes += sizeBytes;
    return bytes;
  }

  #imageIndexOf(key: string): number | null {
    const root = backupRoot(this.clusterId);
    return key.startsWith(snapshotPrefix(root)) ? (parseSnapshotKey(root, key)?.index ?? null) : null;
  }

  async #readGeneration(index: number): Promise<Generation | UnreadableGeneration> {
    try {
      const outline = await readOutline(this.store, this.clusterId, index);
      // Most items are in every generation, and are held in memory only once.
      const items = outline.items.map((item) => this.#recorded.get(item.key) ?? item);
      for (const item of items) this.#recorded.set(item.key, item);
      return { ...outline, items, index };
    } catch (error) {
      if (!isPicoError(error, "corrupt") && !isFrozenError(error)) throw error;
      return { index, error: messageOf(error) };
    }
  }
}

/** Returns each item of the readable generations once. */
export function itemsOf(generations: readonly (Generation | UnreadableGeneration)[]): Item[] {
  const items = new Map<string, Item>();
  for (const generation of generations.filter(isReadable)) {
    for (const item of generation.items) items.set(item.key, item);
  }
  return [...items.values()];
}
