/** Garbage collection does not wait for other nodes: it assumes that they have applied as much as this node. */
import { MetadataLog } from "../../../src/metadata/metadata-log.ts";

export function removeBeforeApplied(): () => void {
  const { appliedByAll } = MetadataLog.prototype;
  MetadataLog.prototype.appliedByAll = async function (this: MetadataLog): Promise<number> {
    return this.view.appliedIndex;
  };
  return () => {
    MetadataLog.prototype.appliedByAll = appliedByAll;
  };
}
