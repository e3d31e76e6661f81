/** Treats the streams of a fenced registration as unowned before it has been recovered and ended. */
import { MetadataState } from "../../../src/metadata/tables/state.ts";

export function acquireBeforeEnd(): () => void {
  const { ownerOf, ownedCounts } = MetadataState.prototype;
  MetadataState.prototype.ownerOf = function (this: MetadataState, entry): ReturnType<MetadataState["ownerOf"]> {
    const ownership = ownerOf.call(this, entry);
    return ownership?.recovering === true ? null : ownership;
  };
  // Adjust the counts to match, so that the run fails on what happens to the streams and not on the count invariant.
  MetadataState.prototype.ownedCounts = function (this: MetadataState): ReturnType<MetadataState["ownedCounts"]> {
    return new Map([...ownedCounts.call(this)].filter(([{ state }]) => state !== "fenced"));
  };
  return () => {
    Object.assign(MetadataState.prototype, { ownerOf, ownedCounts });
  };
}
