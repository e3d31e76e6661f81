/**
 * Chooses the topics that a list keeps if it cannot have all. A node may hold a stream for each chat and each job beside a few ordinary
 * topics, so the first names in order would be the wrong ones.
 */

/** The topics in use leave this part of the room to the others, or a consumer of many would never see a new one. */
const UNUSED_SHARE_MIN = 1 / 10;

/** Sorts stream names by how much a list needs them. Add them in byte order. */
export class TopicChoice {
  readonly #ordinary: string[] = [];
  readonly #jobOutputs: string[] = [];
  readonly #marked: { readonly name: string; readonly usedUntilMs: number }[] = [];

  get size(): number {
    return this.#ordinary.length + this.#jobOutputs.length;
  }

  /** `usedUntilMs` is the topic's mark (`use-marks.ts`), if it has one. */
  add(name: string, usedUntilMs: number | null, { isJobOutput = false } = {}): void {
    if (isJobOutput) this.#jobOutputs.push(name);
    else this.#ordinary.push(name);
    if (usedUntilMs !== null) this.#marked.push({ name, usedUntilMs });
  }

  /** Returns at most `room` names: those with the latest marks, then the others, and job output last. */
  choose(room: number): string[] {
    const latest = this.#marked.toSorted((left, right) => right.usedUntilMs - left.usedUntilMs);
    const used = new Set(latest.slice(0, room - Math.floor(room * UNUSED_SHARE_MIN)).map(({ name }) => name));
    const others = shareAmongPrefixes(
      this.#ordinary.filter((name) => !used.has(name)),
      room - used.size,
    );
    const jobOutputs = shareAmongPrefixes(
      this.#jobOutputs.filter((name) => !used.has(name)),
      room - used.size - others.length,
    );
    return [...used, ...others, ...jobOutputs];
  }
}

interface Range {
  readonly from: number;
  readonly to: number;
}

/**
 * Returns at most `room` of the sorted names. Wherever the names branch, each branch gets an equal share, and passes what it does not
 * need on to the larger ones. So only the most crowded prefixes lose names, whether they end in a slash, a dash or a letter.
 */
function shareAmongPrefixes(names: readonly string[], room: number): string[] {
  const chosen: string[] = [];
  const take = (range: Range, share: number): void => {
    if (share === 0) return;
    if (sizeOf(range) <= share || share === 1) {
      for (const name of names.slice(range.from, Math.min(range.to, range.from + share))) chosen.push(name);
      return;
    }
    const branches = branchesOf(names, range).sort((left, right) => sizeOf(left) - sizeOf(right));
    let shareLeft = share;
    for (const [at, branch] of branches.entries()) {
      const branchShare = Math.min(sizeOf(branch), Math.ceil(shareLeft / (branches.length - at)));
      take(branch, branchShare);
      shareLeft -= branchShare;
    }
  };
  take({ from: 0, to: names.length }, room);
  return chosen;
}

function sizeOf({ from, to }: Range): number {
  return to - from;
}

/** Divides two or more distinct names by the first character in which any of them differ. */
function branchesOf(names: readonly string[], { from, to }: Range): Range[] {
  const first = names[from] ?? "";
  const last = names[to - 1] ?? "";
  let depth = 0;
  while (depth < first.length && first[depth] === last[depth]) depth += 1;
  const branches: Range[] = [];
  for (let start = from; start < to; ) {
    const character = names[start]?.[depth];
    let low = start + 1;
    let high = to;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (names[middle]?.[depth] === character) low = middle + 1;
      else high = middle;
    }
    branches.push({ from: start, to: low });
    start = low;
  }
  return branches;
}
