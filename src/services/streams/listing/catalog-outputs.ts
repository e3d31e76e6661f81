/**
 * Decides which queues the catalog asks for their outputs. A queue may have millions, and must read its packs to name them.
 *
 * A search skips the queues whose outputs cannot match. A request may also group outputs. Each queue then has one placeholder instead,
 * which costs no call, and which the catalog shows as a folder.
 */
import type { TextMatcher } from "../../../domain/auth/matcher.ts";
import { compareNames, type ListedOutput, type OutputList, type OutputSource } from "./output-cursor.ts";

export interface OutputSelection {
  /** No other name is examined, so none can appear in a folder, a count or a position. */
  readonly allowed: readonly TextMatcher[];
  readonly prefix: string;
  /** Text that a name must contain, in any case. */
  readonly search: string;
  /** Whether each folder of outputs below the prefix is one item. A search then asks only the queue whose id it contains. */
  readonly groupsOutputs?: boolean;
}

interface Placeholder extends ListedOutput {
  readonly isPlaceholder: true;
}

export class CatalogOutputs implements OutputSource {
  readonly #queuePrefixes: string[] = [];
  readonly #groupedFolders = new Set<string>();

  constructor(
    private readonly source: OutputSource,
    private readonly selection: OutputSelection,
  ) {
    const search = selection.search.toLowerCase();
    for (const queuePrefix of source.listedPrefixes()) {
      if (!canContain(queuePrefix.toLowerCase(), search)) continue;
      const folder = parentOf(queuePrefix);
      if (mayGroup(folder, selection)) {
        const startOfRefs = queuePrefix.slice(folder.length);
        if (folder.toLowerCase().includes(search)) this.#groupedFolders.add(folder);
        else if (!search.includes(startOfRefs)) continue;
      }
      this.#queuePrefixes.push(queuePrefix);
    }
  }

  listedPrefixes(): readonly string[] {
    return this.#queuePrefixes;
  }

  async list(queuePrefix: string, after: string, limit: number): Promise<OutputList> {
    if (!this.#groupedFolders.has(parentOf(queuePrefix))) return this.source.list(queuePrefix, after, limit);
    // A hyphen sorts before the digits with which the names of the real outputs go on.
    const placeholder: Placeholder = { name: `${queuePrefix}-`, ttlSeconds: 0, isClosed: true, tail: 0, isPlaceholder: true };
    return { outputs: compareNames(placeholder.name, after) > 0 ? [placeholder] : [], next: null, readCount: 0 };
  }

  /** Call it for each output that has a stream. All outputs of its queue may have one, and the queue then has no placeholder. */
  noteOutputStream(name: string): void {
    const folder = parentOf(name);
    const isMatch = folder.toLowerCase().includes(this.selection.search.toLowerCase());
    if (isMatch && mayGroup(folder, this.selection)) this.#groupedFolders.add(folder);
  }

  /** Returns the outermost grouped folder that has this name in it, or null. */
  groupedFolderOf(name: string): string | null {
    if (this.#groupedFolders.size === 0) return null;
    for (let slash = name.indexOf("/", 1); slash >= 0; slash = name.indexOf("/", slash + 1)) {
      const folder = name.slice(0, slash + 1);
      if (this.#groupedFolders.has(folder)) return folder;
    }
    return null;
  }
}

export function isPlaceholder(entry: object): boolean {
  return "isPlaceholder" in entry;
}

function parentOf(name: string): string {
  return name.slice(0, name.lastIndexOf("/") + 1);
}

function mayGroup(folder: string, { groupsOutputs, prefix, allowed }: OutputSelection): boolean {
  if (groupsOutputs !== true || folder === prefix || !folder.startsWith(prefix)) return false;
  return allowed.some((matcher) => "prefix" in matcher && folder.startsWith(matcher.prefix));
}

/** Whether the text can occur in the name of an output, which has only digits and hyphens after its queue's prefix. */
function canContain(queuePrefix: string, text: string): boolean {
  if (queuePrefix.includes(text)) return true;
  for (let split = text.length - 1; split >= 0 && /[\d-]/.test(text.charAt(split)); split--) {
    if (queuePrefix.endsWith(text.slice(0, split))) return true;
  }
  return false;
}
