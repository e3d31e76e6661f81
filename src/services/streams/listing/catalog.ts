/**
 * Finds streams and topics by folder or by a part of their name. One call examines a bounded number of names, in slices that let
 * other requests run, and returns the position from which the next call continues.
 */

import type { TextMatcher } from "../../../domain/auth/matcher.ts";
import { STREAM_NAME_BYTES_MAX } from "../../../domain/limits.ts";
import { TimeSlicer } from "../../../lib/async/time-slicer.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { isJobOutput } from "../../../metadata/state/job-outputs.ts";
import type { View } from "../../../metadata/state/view.ts";
import { sortKeyOf } from "../../../metadata/tables/name-index.ts";
import { CatalogOutputs, isPlaceholder, type OutputSelection } from "./catalog-outputs.ts";
import { entriesByName, type NamedEntry } from "./list.ts";
import { compareNames, type ListedOutput, type NameRange, OutputCursor, type OutputSource } from "./output-cursor.ts";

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
  readonly outputs: OutputSource;
  /** Whether to leave the entry out, such as an expired stream. */
  readonly isHidden: (entry: CatalogEntry) => boolean;
}

export interface CatalogRequest extends OutputSelection {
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

export type CatalogEntry = NamedEntry | ListedOutput;

export type CatalogItem =
  | { readonly entry: CatalogEntry }
  | { readonly folder: string; readonly count: number; readonly hasOutputs?: true };

/** The names that make up one item. */
interface Group {
  /** The first of them. */
  readonly entry: CatalogEntry;
  readonly folder: string | null;
  count: number;
  isCut: boolean;
  /** Whether a queue keeps outputs in the folder, which were not counted. */
  hasOutputs: boolean;
}

export interface CatalogPage {
  readonly items: readonly CatalogItem[];
  /** Null at the end. */
  readonly next: CatalogPosition | null;
  readonly scannedCount: number;
}

export async function scanCatalog({ clock, view, outputs, isHidden }: CatalogDeps, request: CatalogRequest): Promise<CatalogPage> {
  const { prefix, hasFolders, limit } = request;
  const search = request.search.toLowerCase();
  const selectedOutputs = new CatalogOutputs(outputs, request);
  const names = new CatalogCursor(view, selectedOutputs, rangesOf(request.allowed, prefix), request.after);
  const slices = new TimeSlicer(clock);
  const groups: Group[] = [];
  let position = request.after;
  let scannedCount = 0;
  const finish = (next: CatalogPosition | null): CatalogPage => ({ items: groups.map(itemOf), next, scannedCount });
  for (let entry = names.next(); entry !== null; entry = names.next()) {
    if ("frontier" in entry) {
      const listed = groups.at(-1);
      const isInListedFolder = listed !== undefined && listed.folder !== null && entry.frontier.startsWith(listed.folder);
      const isFull = !isInListedFolder && (groups.length === limit || scannedCount >= SCANNED_NAMES_MAX);
      if (!isFull && (await names.askQueue(hasFolders || search !== "" ? FOLDER_COUNT_MAX : limit - groups.length))) continue;
      if (groups.length === 0) names.throwIfFailed();
      if (!isInListedFolder) return finish({ path: entry.frontier, isFolder: false });
      listed.isCut = true;
      return finish(position);
    }
    const { name } = entry;
    if (isStream(entry) && isJobOutput(view, entry)) selectedOutputs.noteOutputStream(name);
    const folder = hasFolders ? folderOf(name, prefix) : selectedOutputs.groupedFolderOf(name);
    const last = groups.at(-1);
    const openGroup = folder !== null && last?.folder === folder ? last : null;
    // A page never ends inside a folder that it lists, or the next page would list the folder again.
    if (openGroup === null && scannedCount >= SCANNED_NAMES_MAX) return finish(position);
    if (name.toLowerCase().includes(search) && !isHidden(entry)) {
      if (openGroup === null && groups.length === limit) return finish(position);
      const group = openGroup ?? { entry, folder, count: 0, isCut: false, hasOutputs: false };
      if (openGroup === null) groups.push(group);
      if (isPlaceholder(entry)) group.hasOutputs = true;
      else group.count += 1;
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

function itemOf({ entry, folder, count, isCut, hasOutputs }: Group): CatalogItem {
  if (folder === null || (count === 1 && !isCut && !hasOutputs)) return { entry };
  return { folder, count, ...(hasOutputs && { hasOutputs }) };
}

export function isOutput(entry: CatalogEntry): entry is ListedOutput {
  return "tail" in entry;
}

export function isStream(entry: CatalogEntry): entry is StreamEntry {
  return "streamId" in entry;
}

function lastNameOf({ path, isFolder }: CatalogPosition): string {
  return isFolder ? path + FOLDER_END : path;
}

function folderOf(name: string, prefix: string): string | null {
  const slash = name.indexOf("/", Math.max(prefix.length, 1));
  return slash < 0 ? null : name.slice(0, slash + 1);
}

/** Returns the parts of `prefix` that the matchers allow, in order of their first names. They may overlap. */
export function rangesOf(allowed: readonly TextMatcher[], prefix: string): NameRange[] {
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

  seek(position: CatalogPosition): void {
    this.#after = lastNameOf(position);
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

/** Iterates over the entries in some ranges, merged with the outputs of jobs that have no stream. */
class CatalogCursor {
  readonly #outputs: OutputCursor;
  #position: CatalogPosition | null;
  #entries: NameCursor;
  /** The entry that was read from `#entries` but not returned yet. */
  #upcoming: NamedEntry | null = null;

  constructor(
    private readonly view: View,
    outputs: OutputSource,
    private readonly ranges: readonly NameRange[],
    start: CatalogPosition | null,
  ) {
    this.#outputs = new OutputCursor(outputs, ranges, start === null ? null : lastNameOf(start));
    this.#position = start;
    this.#entries = new NameCursor(view, ranges, start);
  }

  seek(position: CatalogPosition): void {
    this.#position = position;
    this.#outputs.skipTo(lastNameOf(position));
    this.#entries.seek(position);
    this.#upcoming = null;
  }

  /** Returns null at the end, and the frontier if only `askQueue` can tell what comes next. */
  next(): CatalogEntry | { readonly frontier: string } | null {
    this.#upcoming ??= this.#entries.next();
    const output = this.#outputs.peek();
    const isOutputFirst = output !== undefined && (this.#upcoming === null || compareNames(output.name, this.#upcoming.name) < 0);
    const entry = isOutputFirst ? output : this.#upcoming;
    const { frontier } = this.#outputs;
    if (frontier !== null && (entry === null || !this.#outputs.isKnownUpTo(entry.name))) return { frontier };
    if (entry === null) return null;
    if (!isOutputFirst) this.#upcoming = null;
    this.#outputs.skipTo(entry.name);
    this.#position = { path: entry.name, isFolder: false };
    return entry;
  }

  /** Returns false if the page must end at the frontier. */
  async askQueue(wantedCount: number): Promise<boolean> {
    if (!(await this.#outputs.advance(wantedCount))) return false;
    this.#entries = new NameCursor(this.view, this.ranges, this.#position);
    this.#upcoming = null;
    return true;
  }

  throwIfFailed(): void {
    this.#outputs.throwIfFailed();
  }
}
