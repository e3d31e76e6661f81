/**
 * Lists a directory tree one page at a time, in byte order of the full keys.
 *
 * A directory sorts as if its name ended in `/`, as the keys inside it do: `a-b` and `a.b` come before the contents of `a`,
 * and `a0` comes after them. Directories that cannot contain a key of the page are not read.
 */
import fs from "node:fs/promises";
import { join } from "node:path";
import { isKeySegment } from "../object-key.ts";
import type { ListedObject, ListPage } from "../object-store.ts";
import { directoryOf } from "./durable-mkdir.ts";
import { errnoOf, isPathMissing } from "./errors.ts";

/** Concurrent `stat` calls per page. */
const STAT_CONCURRENCY = 32;

/** Called for each directory that the walk reads. A missing one counts as empty. */
type OnRead = (directory: string, isEmpty: boolean) => void;

interface Tree {
  readonly root: string;
  readonly onRead: OnRead;
  /** Whether a file or directory with this name can be part of a key. */
  readonly isSegment: (name: string) => boolean;
}

/** Returns one page of keys that start with `prefix` and are greater than `after`. `root` is an absolute path. */
export async function listFiles(
  root: string,
  prefix: string,
  after: string | null,
  limit: number,
  onRead: OnRead = () => {},
  isSegment: (name: string) => boolean = isKeySegment,
): Promise<ListPage> {
  const keys: string[] = [];
  const top = prefix.slice(0, prefix.lastIndexOf("/") + 1);
  for await (const key of walk({ root, onRead, isSegment }, top, prefix, after)) {
    keys.push(key);
    if (keys.length > limit) break;
  }
  const page = keys.slice(0, limit);
  const objects: ListedObject[] = [];
  for (let at = 0; at < page.length; at += STAT_CONCURRENCY) {
    const found = await Promise.all(page.slice(at, at + STAT_CONCURRENCY).map((key) => statObject(root, key)));
    for (const object of found) if (object !== null) objects.push(object);
  }
  return { objects, next: keys.length > limit ? (page.at(-1) ?? null) : null };
}

/** Yields the keys under `base` in order. `base` is empty or ends in `/`. */
async function* walk(tree: Tree, base: string, prefix: string, after: string | null): AsyncGenerator<string> {
  for (const entry of await readEntries(tree, base)) {
    const path = base + entry;
    const isDirectory = path.endsWith("/");
    if (!path.startsWith(prefix) && !(isDirectory && prefix.startsWith(path))) continue;
    if (after !== null && path <= after && !(isDirectory && after.startsWith(path))) continue;
    if (isDirectory) yield* walk(tree, path, prefix, after);
    else yield path;
  }
}

/** Returns a directory's entries in key order, with `/` appended to subdirectories. Returns none if the directory does not exist. */
async function readEntries({ root, onRead, isSegment }: Tree, base: string): Promise<readonly string[]> {
  if (
    base
      .split("/")
      .slice(0, -1)
      .some((segment) => !isSegment(segment))
  )
    return [];
  const entries = await fs.readdir(join(root, base), { withFileTypes: true }).catch((error: unknown) => {
    // A missing subdirectory is just empty, but a missing root means that the store is gone.
    if (isPathMissing(error) && base !== "") return [];
    throw error;
  });
  onRead(directoryOf(base), entries.length === 0);
  const names: string[] = [];
  for (const entry of entries) {
    // Skip temporary and unrelated files, whose names are not valid key segments.
    if (!isSegment(entry.name)) continue;
    if (entry.isFile()) names.push(entry.name);
    else if (entry.isDirectory()) names.push(`${entry.name}/`);
    else if (await isLinkToDirectory(join(root, base, entry.name))) names.push(`${entry.name}/`);
  }
  return names.sort((left, right) => (left < right ? -1 : 1));
}

/** A directory may be a symlink to another disk. Objects are always regular files. */
async function isLinkToDirectory(path: string): Promise<boolean> {
  try {
    return (await fs.stat(path)).isDirectory();
  } catch (error) {
    if (isPathMissing(error) || errnoOf(error) === "ELOOP") return false;
    throw error;
  }
}

/** Returns null if the object was deleted after its directory was read. */
async function statObject(root: string, key: string): Promise<ListedObject | null> {
  try {
    const stats = await fs.stat(join(root, key));
    return { key, sizeBytes: stats.size, modifiedMs: Math.floor(stats.mtimeMs) };
  } catch (error) {
    if (isPathMissing(error)) return null;
    throw error;
  }
}
