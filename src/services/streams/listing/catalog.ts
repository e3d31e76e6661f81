/**
 * Finds streams and topics by folder or by a part of their name. One call examines a bounded number of names, in slices that let
 * other requests run, and returns the position from which the next call continues.
 */

import type { Matcher } from "../../../domain/auth/scope.ts";
import { STREAM_NAME_BYTES_MAX } from "../../../domain/limits.ts";
import { TimeSlicer } from "../../../lib/async/time-slicer.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { sortKeyOf } from "../../../metadata/tables/name-index.ts";
import { entriesByName, type NamedEntry } from "./list.ts";

/** A call stops after this many names, even if its page is not full. */
export const SCANNED_NAMES_MAX = 25_000;
/** The names in a folder are counted up to this number. The others are skipped without being read. */
export const FOLDER_COUNT_MAX = 1000;
const BATCH_NAMES = 128;
/** A folder's path followed by this sorts after every name in the folder. */
const FOLDER_END = "\u{10ffff}".repeat(STREAM_NAME_BYTES_MAX / 4);

export interface CatalogDeps {
  readonly clock: Clock;
  readonly view: View;
  /** Whether to leave the entry out, such as an expired stream. */
  readonly isHidden: (entry: NamedEntry) => boolean;
}

export interface CatalogRequest {
  /** No other name is examined, so none can appear in a folder, a count or a position. */
  readonly allowed: readonly Matcher[];
  readonly prefix: string;
  /** Text that a name must contain, in any case. */
  readonly search: string;
  /** Whether names that have a slash after the prefix are grouped. A folder with a single name is returned as that name. */
  readonly hasFolders: boolean;
  readonly after: CatalogPosition | null;
  readonly limit: number;
}

/** The place after a name, or after all names in a folder. */
export interface CatalogPosition {
  readonly path: string;
  readonly isFolder: boolean;
}

export type CatalogItem = { readonly entry: NamedEntry } | { readonly folder: string; readonly count: number };

export interface CatalogPage {
  readonly items: readonly CatalogItem[];
  /** Null at the end. */
  readonly next: CatalogPosition | null;
  readonly scannedCount: number;
}

export async function scanCatalog({ clock, view, isHidden }: CatalogDeps, request: CatalogRequest): Promise<CatalogPage> {
  const { prefix, hasFolders, limit } = request;
  const search = request.search.toLowerCase();
  const names = new NameCursor(view, rangesOf(request.allowed, prefix), request.after);
  const slices = new TimeSlicer(clock);
  const groups: { readonly entry: NamedEntry; readonly folder: string | null; count: number; isCut: boolean }[] = [];
  let position = request.after;
  let scannedCount = 0;
  const finish = (next: CatalogPosition | null): CatalogPage => ({
    items: groups.map(({ entry, folder, count, isCut }) => (folder === null || (count === 1 && !isCut) ? { entry } : { folder, count })),
    next,
    scannedCount,
  });
  for (let entry = names.next(); entry !== null; entry = names.next()) {
    const { name } = entry;
    const folder = hasFolders ? folderOf(name, prefix) : null;
    const last = groups.at(-1);
    const openGroup = folder !== null && last?.folder === folder ? last : null;
    // A page never ends inside a folder that it lists, or the next page would list the folder again.
    if (openGroup === null && scannedCount >= SCANNED_NAMES_MAX) return finish(position);
    if (name.toLowerCase().includes(search) && !isHidden(entry)) {
      if (openGroup !== null) openGroup.count += 1;
      else if (groups.length === limit) return finish(position);
      else groups.push({ entry, folder, count: 1, isCut: false });
    }
    scannedCount += 1;
    position = folder !== null && groups.at(-1)?.folder === folder ? { path: folder, isFolder: true } : { path: name, isFolder: false };
    if (openGroup !== null && (openGroup.count >= FOLDER_COUNT_MAX || scannedCount >= 2 * SCANNED_NAMES_MAX)) {
      openGroup.isCut = true;
      names.seek(position);
    }
    const pause = slices.step(name.length);
    if (pause !== null) await pause;
  }
  return finish(null);
}

export function isStream(entry: NamedEntry): entry is StreamEntry {
  return "streamId" in entry;
}

function folderOf(name: string, prefix: string): string | null {
  const slash = name.indexOf("/", Math.max(prefix.length, 1));
  return slash < 0 ? null : name.slice(0, slash + 1);
}

interface NameRange {
  readonly prefix: string;
  readonly isExact: boolean;
}

/** Returns the parts of `prefix` that the matchers allow, in order of their first names. They may overlap. */
export function rangesOf(allowed: readonly Matcher[], prefix: string): NameRange[] {
  const ranges = allowed.flatMap((matcher): NameRange[] => {
    if ("exact" in matcher) return matcher.exact.startsWith(prefix) ? [{ prefix: matcher.exact, isExact: true }] : [];
    if (matcher.prefix.startsWith(prefix)) return [{ prefix: matcher.prefix, isExact: false }];
    return prefix.startsWith(matcher.prefix) ? [{ prefix, isExact: false }] : [];
  });
  return ranges.sort((left, right) => (sortKeyOf(left.prefix) < sortKeyOf(right.prefix) ? -1 : 1));
}

/** Iterates over the entries in some ranges, in byte order. It holds no iterator, so the view may change between calls. */
export class NameCursor {
  #after: string | null = null;
  #rangeIndex = 0;
  /** In descending order. */
  #batch: NamedEntry[] = [];

  constructor(
    private readonly view: View,
    private readonly ranges: readonly NameRange[],
    start: CatalogPosition | null,
  ) {
    if (start !== null) this.seek(start);
  }

  seek({ path, isFolder }: CatalogPosition): void {
    this.#after = isFolder ? path + FOLDER_END : path;
    this.#batch = [];
  }

  next(): NamedEntry | null {
    while (this.#batch.length === 0) {
      const range = this.ranges[this.#rangeIndex];
      if (range === undefined) return null;
      const entries = entriesByName(this.view, range.prefix, this.#after, range.isExact ? 1 : BATCH_NAMES);
      this.#batch = entries.filter(({ name }) => !range.isExact || name === range.prefix).reverse();
      this.#after = this.#batch[0]?.name ?? this.#after;
      if (this.#batch.length === 0) this.#rangeIndex += 1;
    }
    return this.#batch.pop() ?? null;
  }
}
