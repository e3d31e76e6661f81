/** What compaction may do at a time, and when it begins; simulations and tests make it small. */
import { MIB, OBJECT_BYTES_TARGET } from "../../lib/limits.ts";
import { BLOCK_BYTES_TARGET, INDEX_LEAF_BYTES } from "../objects/limits.ts";
import { COMPACTION_DEPTH_MAX, COMPACTION_INPUT_BYTES_MAX, COMPACTION_INPUTS_MAX } from "./limits.ts";
import type { CompactionLimits } from "./plan.ts";

/** Between two looks of the lease holder at what there is to merge; a look asks the store for nothing. */
const COMPACTION_INTERVAL_MS = 1000;
/** A level needs eight times the objects of the one above it: this one is never reached by merging alone. */
const COMPACTION_LEVEL_MAX = 20;
/** What a merge holds of its inputs, all together and of one; the object being written comes on top. */
const COMPACTION_READ_BYTES = 32 * MIB;
const COMPACTION_WINDOW_BYTES_MAX = 4 * MIB;
/** Objects with this share of dead bytes are rewritten: so live objects hold at most 1.25 times the live bytes. */
const COMPACTION_DEAD_SHARE_MIN = 0.2;
/** Objects whose index one round looks at for dead bytes. */
const COMPACTION_LOOKS_PER_ROUND = 4;
/** An object of which a few streams died is looked at again after this long. */
const COMPACTION_LOOK_AGAIN_MS = 10 * 60_000;
/** Between two looks at one object, however many of its streams die. */
const COMPACTION_LOOK_PAUSE_MS = 30_000;

export interface CompactionSettings extends CompactionLimits {
  /** Between two looks at what there is to do. */
  readonly intervalMs: number;
  /** Of the objects written: as of the writer. */
  readonly objectBytesTarget: number;
  readonly blockBytesTarget: number;
  readonly leafBytes: number;
  /** Bytes of all inputs together that are read ahead, and of one of them. */
  readonly readBytes: number;
  readonly windowBytesMax: number;
  /** Objects with this share of dead bytes are rewritten. Lower: less waste in the store, more rewriting. */
  readonly deadShareMin: number;
  /** Objects whose index is looked at in one round. */
  readonly looksPerRound: number;
  /** An object of which only a few streams died is looked at when its last look is this old. */
  readonly lookAgainMs: number;
  /** Between two looks at one object, however many of its streams die. */
  readonly lookPauseMs: number;
}

export const COMPACTION_SETTINGS: CompactionSettings = {
  depthMax: COMPACTION_DEPTH_MAX,
  inputsMax: COMPACTION_INPUTS_MAX,
  inputBytesMax: COMPACTION_INPUT_BYTES_MAX,
  smallBytes: OBJECT_BYTES_TARGET / COMPACTION_DEPTH_MAX,
  levelMax: COMPACTION_LEVEL_MAX,
  intervalMs: COMPACTION_INTERVAL_MS,
  objectBytesTarget: OBJECT_BYTES_TARGET,
  blockBytesTarget: BLOCK_BYTES_TARGET,
  leafBytes: INDEX_LEAF_BYTES,
  readBytes: COMPACTION_READ_BYTES,
  windowBytesMax: COMPACTION_WINDOW_BYTES_MAX,
  deadShareMin: COMPACTION_DEAD_SHARE_MIN,
  looksPerRound: COMPACTION_LOOKS_PER_ROUND,
  lookAgainMs: COMPACTION_LOOK_AGAIN_MS,
  lookPauseMs: COMPACTION_LOOK_PAUSE_MS,
};
