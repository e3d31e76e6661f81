/** A topic's UUID is eight bytes that identify the cluster, then the stream id of partition 0. So it needs no index. */

import { utf8Encoder } from "../../../lib/bytes.ts";
import { checksum64 } from "../../../lib/checksum.ts";
import type { Uuid } from "../wire/schema.ts";

export class TopicIds {
  readonly #bytes = Buffer.alloc(16);

  constructor(clusterId: string) {
    // Kafka avoids ids whose text begins with a dash, because they look like flags. Clearing the first bit rules that out.
    this.#bytes.writeBigUInt64BE(checksum64(utf8Encoder.encode(clusterId)) >> 1n);
  }

  uuidOf(streamId: number): Uuid {
    this.#bytes.writeBigUInt64BE(BigInt(streamId), 8);
    return this.#bytes.toString("base64url");
  }

  /** Returns null unless this cluster could have issued the UUID. */
  streamIdOf(uuid: Uuid): number | null {
    const streamId = Number(Buffer.from(uuid, "base64url").readBigUInt64BE(8));
    return Number.isSafeInteger(streamId) && this.uuidOf(streamId) === uuid ? streamId : null;
  }
}
