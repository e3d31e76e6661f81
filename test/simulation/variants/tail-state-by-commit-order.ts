/** Uses the tail state of the object that was committed first, ignoring change numbers. */
import { StreamReader } from "../../../src/engine/read/stream-reader.ts";
import type { TailState } from "../../../src/engine/records/tail-state.ts";

/** The private fields of `StreamReader` that this variant uses. */
interface ReaderFields {
  readonly metadata: StreamReader["metadata"];
  readonly objects: StreamReader["objects"];
}

export function chooseTailStateByCommitOrder(): () => void {
  const { readTailState } = StreamReader.prototype;
  StreamReader.prototype.readTailState = async function (this: StreamReader, streamId: number): Promise<TailState | null> {
    const { metadata, objects } = this as unknown as ReaderFields;
    for (const object of metadata.view.liveObjectsOf(streamId).toReversed()) {
      const state = await objects.readTailState(object, streamId);
      if (state !== null && state !== "object_missing") return state;
    }
    return null;
  };
  return () => {
    StreamReader.prototype.readTailState = readTailState;
  };
}
