/** The names of the streams and topics that were recently created or deleted. They bring the result of an earlier scan up to date. */
import { type EventSource, onOwnershipEvent } from "../../metadata/log/ownership-events.ts";

const KEPT_NAMES_MAX = 20_000;

export class ChangedNames {
  #names: string[] = [];
  #droppedCount = 0;

  constructor(metadata: EventSource) {
    onOwnershipEvent(metadata, (event) => {
      if (event.type !== "layout_changed" || !event.name.startsWith("/")) return;
      this.#names.push(event.name);
      if (this.#names.length <= KEPT_NAMES_MAX) return;
      this.#names = this.#names.slice(KEPT_NAMES_MAX / 2);
      this.#droppedCount += KEPT_NAMES_MAX / 2;
    });
  }

  /** The number of changes so far. */
  get position(): number {
    return this.#droppedCount + this.#names.length;
  }

  /** Returns null if some of the changes are no longer known. */
  since(position: number): readonly string[] | null {
    return position < this.#droppedCount ? null : this.#names.slice(position - this.#droppedCount);
  }
}
