/** Judges what a stream or topic holds against what the application has committed for it. */

export interface OutboxEvent {
  /** Unique, also among the events that were rolled back. */
  readonly id: string;
  readonly key: string;
  /** Rises with each event of the key. */
  readonly version: number;
}

export interface StoredEvent extends OutboxEvent {
  /** Order is checked within each lane. Adding a partition moves keys, so each partition is a lane of its own. */
  readonly lane: number;
}

/** `stored` is in the order in which it was read. */
export function findProblems(committed: readonly OutboxEvent[], stored: readonly StoredEvent[]): string[] {
  const problems = committed.length === 0 ? ["no row was committed"] : [];
  const committedIds = new Set(committed.map(({ id }) => id));
  const storedIds = new Set<string>();
  const lastVersions = new Map<string, number>();
  for (const event of stored) {
    if (!committedIds.has(event.id)) {
      problems.push(`${describe(event)} was never committed`);
    } else if (storedIds.has(event.id)) {
      problems.push(`${describe(event)} is stored twice`);
    } else {
      const sequence = `${event.lane} ${event.key}`;
      const lastVersion = lastVersions.get(sequence) ?? -1;
      if (event.version <= lastVersion) problems.push(`${describe(event)} comes after version ${lastVersion}`);
      lastVersions.set(sequence, event.version);
      storedIds.add(event.id);
    }
  }
  for (const event of committed) if (!storedIds.has(event.id)) problems.push(`${describe(event)} is lost`);
  return problems;
}

function describe({ id, key, version }: OutboxEvent): string {
  return `version ${version} of ${key} (${id})`;
}
