/** Deletes the whole WAL of an ended registration, including its tombstone. */
import { ALL_NUMBERS, type WalStore } from "../../../src/engine/wal/wal-store.ts";
import { listAll } from "../../../src/io/storage/object-store.ts";
import { CLUSTER_ID } from "../cluster/cluster.ts";
import { WalStoreWrapper } from "./wal-store-wrapper.ts";

export class TombstoneLeaves extends WalStoreWrapper {
  override async trim(...args: Parameters<WalStore["trim"]>): ReturnType<WalStore["trim"]> {
    const left = await super.trim(...args);
    const [{ nodeId, nodeEpoch }, upTo] = args;
    const { objects } = this.inner;
    if (objects === undefined || upTo !== ALL_NUMBERS || left.length > 0) return left;
    const keys: string[] = [];
    for await (const { key } of listAll(objects, `${CLUSTER_ID}/wal/${nodeId}/${nodeEpoch}/`)) keys.push(key);
    if (keys.length > 0) await objects.delete(keys);
    return left;
  }
}
