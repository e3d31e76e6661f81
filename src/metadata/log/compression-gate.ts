/** Decides whether a node may store wrapped batches and compressed blocks: WAL segment version 5 and data object version 4. */
import { hasFeature, supports } from "../commands/features.ts";
import type { Metadata } from "./metadata.ts";

export class CompressionGate {
  #opening: Promise<void> | null = null;

  constructor(private readonly metadata: Pick<Metadata, "view" | "propose">) {}

  /** True once the log keeps out the nodes that cannot read the layouts. It then stays true. */
  get isOpen(): boolean {
    return supports(this.metadata.view, "compression");
  }

  /**
   * Tries to open the gate. Returns null if it is open, or if an older node is live. The promise never rejects, but stays pending
   * during a database outage. A writer need not wait for it, because the older layouts can hold everything.
   */
  open(): Promise<void> | null {
    if (this.isOpen || !hasFeature(this.metadata.view, "compression")) return null;
    const forget = (): void => {
      this.#opening = null;
    };
    this.#opening ??= this.metadata.propose({ type: "enable_compression" }).outcome.then(forget, forget);
    return this.#opening;
  }
}
