/**
 * Reads a whole data object and verifies every checksum, in bounded chunks and bypassing the block cache. Blocks, leaves and
 * the head must fill the object without gaps, so that every byte is checked.
 */
import { concatBytes, utf8Encoder } from "../../lib/bytes.ts";
import { checksum64 } from "../../lib/checksum.ts";
import { PicoError } from "../../lib/errors.ts";
import { MIB } from "../../lib/units.ts";
import { checkHead, DataObjectHead, headStart, type ObjectIdentity } from "../objects/footer.ts";
import { DATA_OBJECT_MAGIC, IndexEntries, type IndexEntry } from "../objects/format.ts";
import { OBJECT_HEAD_READ_BYTES } from "../objects/limits.ts";

/** Size of one read during verification, except that one block always fits. */
export const SCRUB_READ_BYTES = 4 * MIB;

/** Returns exactly the bytes [start, end), or throws `corrupt` if there are fewer. Any error ends the verification. */
export type ReadRange = (start: number, end: number) => Promise<Uint8Array>;

const MAGIC = utf8Encoder.encode(DATA_OBJECT_MAGIC);

/** Throws `corrupt` or `incompatible` with the object's key and the affected bytes. Errors from `read` are passed on. */
export async function verifyObject(key: string, identity: ObjectIdentity, read: ReadRange): Promise<void> {
  const what = `data object ${key}`;
  const head = await readHead(what, identity, read);
  const { filterPosition, version } = head.footer;
  const begin = await read(0, Math.min(MAGIC.length, identity.sizeBytes));
  if (!MAGIC.every((byte, at) => begin[at] === byte)) throw corruptRange(what, 0, MAGIC.length, "the magic number is wrong");
  let position = MAGIC.length;
  // The leaves index the blocks that precede them. All record blocks come first.
  const leaves: IndexEntry[] = [];
  for (const part of [head.recordLeaves, head.stateLeaves]) {
    for (const entry of entriesOf(part)) {
      leaves.push(entry);
      const blocks = [...entriesOf(IndexEntries.ofLeaf(await readRun(what, [entry], read), version))];
      position = expectRun(what, position, blocks);
      for (let at = 0; at < blocks.length; ) {
        const run = runFrom(blocks, at);
        await readRun(what, run, read);
        at += run.length;
      }
    }
  }
  position = expectRun(what, position, leaves);
  if (position !== filterPosition) throw corruptRange(what, position, filterPosition, "no index entry covers these bytes");
}

async function readHead(what: string, identity: ObjectIdentity, read: ReadRange): Promise<DataObjectHead> {
  const { sizeBytes } = identity;
  const readFrom = Math.max(0, sizeBytes - OBJECT_HEAD_READ_BYTES);
  const end = await read(readFrom, sizeBytes);
  const start = headStart(end, identity, what);
  const head = start >= readFrom ? end.subarray(start - readFrom) : concatBytes([await read(start, readFrom), end]);
  checkHead(head, what);
  return new DataObjectHead(head, what);
}

/** Reads adjacent blocks with one request and verifies each. */
async function readRun(what: string, run: readonly IndexEntry[], read: ReadRange): Promise<Uint8Array> {
  const start = run[0]?.position ?? 0;
  const bytes = await read(start, start + run.reduce((sum, { length }) => sum + length, 0));
  for (const { position, length, checksum } of run) {
    const block = bytes.subarray(position - start, position - start + length);
    if (checksum64(block) !== checksum) throw corruptRange(what, position, position + length, "the checksum does not match");
  }
  return bytes;
}

/** Returns the entry at `from` and as many adjacent ones after it as fit in one read. */
function runFrom(entries: readonly IndexEntry[], from: number): IndexEntry[] {
  const run: IndexEntry[] = [];
  let bytes = 0;
  for (let at = from; at < entries.length; at++) {
    const [entry, last] = [entries[at], run.at(-1)];
    if (entry === undefined) break;
    if (last !== undefined && (last.position + last.length !== entry.position || bytes + entry.length > SCRUB_READ_BYTES)) break;
    run.push(entry);
    bytes += entry.length;
  }
  return run;
}

function* entriesOf(entries: IndexEntries): Generator<IndexEntry> {
  for (let at = 0; at < entries.count; at++) yield entries.at(at);
}

/** Checks that the entries are contiguous from `position`, and returns where they end. */
function expectRun(what: string, position: number, entries: readonly IndexEntry[]): number {
  let end = position;
  for (const entry of entries) {
    if (entry.position !== end) throw corruptRange(what, end, entry.position, "no index entry covers these bytes");
    end += entry.length;
  }
  return end;
}

function corruptRange(what: string, start: number, end: number, how: string): PicoError {
  const where = `${what}, bytes ${start} to ${end}`;
  return new PicoError("corrupt", `${where}: ${how}`, { where, start, end });
}
