/** Takes the tail state of the object that was committed first, without a look at the change number. */
import type { ObjectReader } from "../../../src/engine/read/object-reader.ts";
import { StreamReader } from "../../../src/engine/read/stream-reader.ts";
import type { TailState } from "../../../src/engine/records/tail-state.ts";
import type { Metadata } from "../../../src/metadata/log/metadata.ts";

/** What a reader has, private to the compiler only. */
interface ReaderParts {
  readonly metadata: Metadata;
  readonly objects: ObjectReader;
}

export function chooseTailStateByCommitOrder(): () => void {
  const { readTailState } = StreamReader.prototype;
  StreamReader.prototype.readTailState = async function (this: StreamReader, streamId: number): Promise<TailState | null> {
    const { metadata, objects } = this as unknown as ReaderParts;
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
