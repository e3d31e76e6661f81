/** Values from a node's `/metrics`, keyed by name and labels exactly as printed. */

export class NodeMetrics {
  readonly #values: ReadonlyMap<string, number>;

  private constructor(values: ReadonlyMap<string, number>) {
    this.#values = values;
  }

  static async read(adminUrl: string, token?: string): Promise<NodeMetrics> {
    const response = await fetch(`${adminUrl}/metrics`, { headers: token === undefined ? {} : { authorization: `Bearer ${token}` } });
    if (!response.ok) throw new Error(`${adminUrl}/metrics: ${response.status} ${await response.text()}`);
    const values = new Map<string, number>();
    for (const line of (await response.text()).split("\n")) {
      const at = line.lastIndexOf(" ");
      if (at > 0 && !line.startsWith("#")) values.set(line.slice(0, at), Number(line.slice(at + 1)));
    }
    return new NodeMetrics(values);
  }

  /** Throws if the metric is missing, so that a renamed metric is not mistaken for zero. */
  value(name: string): number {
    const value = this.#values.get(name);
    if (value === undefined) throw new Error(`the node has no metric ${name}`);
    return value;
  }

  /** For a metric that older releases lack. */
  find(name: string): number | null {
    return this.#values.get(name) ?? null;
  }

  /** The sum over all labels. It is zero if the metric has no series yet. */
  total(name: string): number {
    return this.#values.entries().reduce((total, [series, value]) => (series.startsWith(`${name}{`) ? total + value : total), 0);
  }

  /** Returns the node's object store requests and bytes so far, by operation. */
  store(): StoreCounts {
    const requests = (operation: string) => this.value(`pico_store_request_duration_seconds_count{operation="${operation}"}`);
    return {
      creates: requests("create"),
      reads: requests("read"),
      others: requests("list") + requests("delete") + requests("size"),
      createdBytes: this.value('pico_store_bytes_total{operation="create"}'),
      readBytes: this.value('pico_store_bytes_total{operation="read"}'),
    };
  }
}

export interface StoreCounts {
  readonly creates: number;
  readonly reads: number;
  /** Lists, deletes and size lookups. */
  readonly others: number;
  readonly createdBytes: number;
  readonly readBytes: number;
}

export function storeCountsBetween(before: StoreCounts, after: StoreCounts): StoreCounts {
  return {
    creates: after.creates - before.creates,
    reads: after.reads - before.reads,
    others: after.others - before.others,
    createdBytes: after.createdBytes - before.createdBytes,
    readBytes: after.readBytes - before.readBytes,
  };
}
