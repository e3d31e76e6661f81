/** Lets the readers' caches forget the data objects that merges and retention have replaced. */
import type { Metadata } from "../../metadata/log/metadata.ts";

export type IsLiveObject = (objectId: number) => boolean;

export function liveObjectCheck(metadata: Pick<Metadata, "view">): IsLiveObject {
  return (objectId) => metadata.view.object(objectId)?.state === "live";
}
