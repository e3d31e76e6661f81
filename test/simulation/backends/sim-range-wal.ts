/** A WAL in the simulated bucket that also reads ranges, as the one in Postgres does. Its limits are tiny, so that short WALs reach them. */

import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import type { StoredSegment } from "../../../src/engine/wal/wal-store.ts";

const SMALL_SEGMENT_BYTES = 600;
const RANGE_SEGMENTS_MAX = 8;

export class SimRangeWal extends ObjectWal {
  async readSmall(registration: RegistrationName, first: number, last: number): Promise<readonly StoredSegment[]> {
    const read = async (number: number): Promise<StoredSegment[]> => {
      const bytes = await this.read(registration, number);
      return bytes === null || bytes.length > SMALL_SEGMENT_BYTES ? [] : [{ number, bytes }];
    };
    for (let from = first; from <= last; from += RANGE_SEGMENTS_MAX) {
      const numbers = Array.from({ length: Math.min(RANGE_SEGMENTS_MAX, last - from + 1) }, (_, at) => from + at);
      const segments = (await Promise.all(numbers.map(read))).flat();
      if (segments.length > 0) return segments;
    }
    return [];
  }
}
