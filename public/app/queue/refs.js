/** References of jobs. Each starts with a hash of its queue's stored name, as in `src/wire/jobs.ts`. */
import { sendForJson } from "../requests.js";

/** The time has 13 digits, so that neither an id such as `inv-2030-01-31` nor half a reference passes for one. */
const REF = /^([0-9a-z]{1,7})-(\d{1,15})-(\d{1,15})-(\d{13})$/;
const SEED = 0x9747b28c;
const MULTIPLIER = 0x5bd1e995;

/** Returns `{ prefix, segment, offset, sentAtMs }`, or null if the text is not a reference. */
export function parseRef(text) {
  const [, prefix, segment, offset, time] = REF.exec(text) ?? [];
  return prefix === undefined ? null : { prefix, segment: Number(segment), offset: Number(offset), sentAtMs: Number(time) };
}

/** MurmurHash2, in base 36. */
export function refPrefixOf(storedName) {
  const bytes = new TextEncoder().encode(storedName);
  const words = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const wordsEnd = bytes.length - (bytes.length % 4);
  let hash = SEED ^ bytes.length;
  for (let at = 0; at < wordsEnd; at += 4) {
    const mixed = Math.imul(words.getInt32(at, true), MULTIPLIER);
    hash = Math.imul(hash, MULTIPLIER) ^ Math.imul(mixed ^ (mixed >>> 24), MULTIPLIER);
  }
  for (const [at, byte] of bytes.subarray(wordsEnd).entries()) hash ^= byte << (8 * at);
  if (bytes.length > wordsEnd) hash = Math.imul(hash, MULTIPLIER);
  hash = Math.imul(hash ^ (hash >>> 13), MULTIPLIER);
  return ((hash ^ (hash >>> 15)) >>> 0).toString(36);
}

/** Returns a function that adds the token's automatic prefix, if it has one, to a queue's name. */
export async function loadNameResolver(signal) {
  const { scope } = (await sendForJson("/admin/identity", { signal })).value;
  const prefix = scope.autoPrefixStreams ? scope.streams[0].prefix : "";
  return (name) => (name.startsWith(prefix) ? name : `${prefix.replace(/\/$/, "")}/${name.replace(/^\/+/, "")}`);
}
