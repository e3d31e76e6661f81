/** The partition that librdkafka gives a key by default. It is apart from `key-hash.ts`, which also runs in browsers. */
export function librdkafkaPartitionOf(key: Uint8Array, partitionCount: number): number {
  return Bun.hash.crc32(key) % partitionCount;
}
