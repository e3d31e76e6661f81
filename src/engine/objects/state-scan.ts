/** Iterates over the tail states of a data object in order of stream id. */
import { ByteReader } from "../../lib/bytes.ts";
import type { TailState } from "../records/tail-state.ts";
import { decodeTailState } from "../records/tail-state-format.ts";
import type { BlockScan } from "./block-scan.ts";
import { corrupt } from "./scan-source.ts";

export class StateScan {
  #lastStreamId = -1;

  constructor(private readonly blocks: BlockScan) {}

  /** Stream id of the next tail state, or null at the end. */
  get streamId(): number | null {
    return this.blocks.streamId;
  }

  /** False if `open` must be awaited before `take`. */
  get isOpen(): boolean {
    return this.blocks.isOpen;
  }

  open(): Promise<void> {
    return this.blocks.open();
  }

  /** Consumes the next tail state. Its block must be open. */
  take(): TailState {
    const { block, part } = this.blocks;
    const state = this.blocks.checked((what) => {
      if (part.streamId <= this.#lastStreamId) throw corrupt(what, `the tail state of stream ${part.streamId} is out of order`);
      return decodeTailState(new ByteReader(block.bytes, part.start, part.end, what));
    });
    this.#lastStreamId = part.streamId;
    this.blocks.next();
    return state;
  }

  /** Skips the next tail state, without reading its block if possible. */
  async skip(): Promise<void> {
    if (this.blocks.isUnreadOfOneStream) {
      this.blocks.skipUnread();
      return;
    }
    await this.open();
    this.blocks.next();
  }
}
