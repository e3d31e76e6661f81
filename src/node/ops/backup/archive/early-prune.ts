/** Decides how many generations must go for a backup to fit. They share most of their copies, so deleting even all may free too little. */
import { MIB } from "../../../../lib/units.ts";
import { createImage, type Image, type Sibling } from "../core/archive-format.ts";
import { bytesOf } from "../core/item-copy.ts";
import type { Archive } from "./archive.ts";

const MARGIN_BYTES_MAX = 64 * MIB;

export interface RoomRequest {
  readonly clusterId: string;
  readonly image: Image;
  readonly siblings: readonly Sibling[];
  /** What the archive may still take. Negative if its disk is already too full, and null if its store does not say. */
  readonly spareBytes: number | null;
}

/** Returns how many of the newest generations can stay, or null if the backup would not fit beside the newest one alone. */
export async function findKeepThatFits(archive: Archive, { clusterId, image, siblings, spareBytes }: RoomRequest): Promise<number | null> {
  let neededBytes = bytesOf(image.items.filter((item) => archive.faultOf(item) !== null));
  const count = async (_key: string, bytes: Uint8Array): Promise<void> => {
    neededBytes += bytes.length;
  };
  await createImage(count, clusterId, image.atMs, { ...image, siblings });
  // The cluster grows meanwhile, a file system rounds each file up, and `DiskRoom` may count a write in flight twice.
  const marginBytes = Math.min(neededBytes, MARGIN_BYTES_MAX);
  const lackingBytes = neededBytes + marginBytes - (spareBytes ?? 0);
  // Something else is short, such as a quota or inodes.
  if (lackingBytes <= 0) return null;
  for (let keep = archive.generations.length - 1; keep >= 1; keep--) {
    if (archive.prunableBytes(keep, siblings) >= lackingBytes) return keep;
  }
  return null;
}
