/** Takes streams of a fenced registration for nobody's before that one is recovered and ended. */
import { MetadataState } from "../../../src/metadata/state/state.ts";

export function acquireBeforeEnd(): () => void {
  const { ownerOf, ownedCounts } = MetadataState.prototype;
  MetadataState.prototype.ownerOf = function (this: MetadataState, entry): ReturnType<MetadataState["ownerOf"]> {
    const ownership = ownerOf.call(this, entry);
    return ownership?.recovering === true ? null : ownership;
  };
  // Counted in the same way: it is what becomes of the streams that must show.
  MetadataState.prototype.ownedCounts = function (this: MetadataState): ReturnType<MetadataState["ownedCounts"]> {
    return new Map([...ownedCounts.call(this)].filter(([{ state }]) => state !== "fenced"));
  };
  return () => {
    Object.assign(MetadataState.prototype, { ownerOf, ownedCounts });
  };
}
