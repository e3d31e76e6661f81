/** The tail states of a data object, in the order of their streams. */
import { ByteReader } from "../../lib/bytes.ts";
import type { TailState } from "../records/tail-state.ts";
import { decodeTailState } from "../records/tail-state-format.ts";
import type { BlockScan } from "./block-scan.ts";
import { corrupt } from "./scan-source.ts";

export class StateScan {
  #lastStreamId = -1;

  constructor(private readonly blocks: BlockScan) {}

  /** Of the tail state that comes next; null at the end. */
  get streamId(): number | null {
    return this.blocks.streamId;
  }

  /** Takes the tail state that comes next. */
  async take(): Promise<TailState> {
    const { block, part } = await this.blocks.part();
    const { position, length } = block.entry;
    const state = this.blocks.object.checked(position, position + length, (what) => {
      if (part.streamId <= this.#lastStreamId) throw corrupt(what, `the tail state of stream ${part.streamId} is out of order`);
      return decodeTailState(new ByteReader(block.bytes, part.start, part.end, what));
    });
    this.#lastStreamId = part.streamId;
    this.blocks.next();
    return state;
  }

  /** Passes the tail state that comes next; unread where that can be. */
  async skip(): Promise<void> {
    if (this.blocks.isUnreadOfOneStream) {
      this.blocks.passUnread();
      return;
    }
    await this.blocks.part();
    this.blocks.next();
  }
}
