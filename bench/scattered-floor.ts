/**
 * A bare experiment on what scattering appends over many streams costs in this runtime, whatever the server does.
 *
 *   bun bench/scattered-floor.ts
 *
 * There is no network, disk, encoding or merging. An append looks its name up in one `Map` and notes a position in the
 * stream's pending state. Every 200,000 appends, an upload visits the pending streams in id order and drops their state.
 */

const APPENDS = 2_000_000;
const APPENDS_PER_UPLOAD = 200_000;
const ENTRY_BYTES = 150;

interface Stream {
  readonly id: number;
  nextOffset: number;
  pending: { readonly stream: Stream; readonly positions: number[] } | null;
}

for (const streamCount of [1000, 1_000_000, 1000, 1_000_000]) {
  console.log(`${streamCount} streams: ${cpuMicrosecondsPerAppend(streamCount).toFixed(2)} µs of CPU per append`);
}

function cpuMicrosecondsPerAppend(streamCount: number): number {
  const byId = Array.from({ length: streamCount }, (_, id): Stream => ({ id, nextOffset: 0, pending: null }));
  const byName = new Map(byId.map((stream) => [`/million/${stream.id}`, stream]));
  const wal = new Uint8Array(APPENDS_PER_UPLOAD * ENTRY_BYTES).fill(1);
  const object = new Uint8Array(wal.length).fill(1);
  let pendingIds: number[] = [];
  const before = process.cpuUsage();
  for (let append = 0; append < APPENDS; append++) {
    const stream = byName.get(`/million/${Math.floor(Math.random() * streamCount)}`);
    if (stream === undefined) throw new Error("a stream is missing");
    if (stream.pending === null) pendingIds.push(stream.id);
    stream.pending ??= { stream, positions: [] };
    stream.pending.positions.push((append % APPENDS_PER_UPLOAD) * ENTRY_BYTES);
    stream.nextOffset += 1;
    if ((append + 1) % APPENDS_PER_UPLOAD > 0) continue;
    upload(byId, pendingIds, wal, object);
    pendingIds = [];
  }
  const { user, system } = process.cpuUsage(before);
  return (user + system) / APPENDS;
}

function upload(byId: readonly Stream[], pendingIds: readonly number[], wal: Uint8Array, object: Uint8Array): void {
  let length = 0;
  for (const id of Uint32Array.from(pendingIds).sort()) {
    const stream = byId[id];
    if (stream === undefined) throw new Error("a stream is missing");
    for (const position of stream.pending?.positions ?? []) {
      object.set(wal.subarray(position, position + ENTRY_BYTES), length);
      length += ENTRY_BYTES;
    }
    stream.pending = null;
  }
}
