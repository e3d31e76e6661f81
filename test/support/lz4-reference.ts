/** An LZ4 block decoder in TypeScript, which checks every bound before it copies. The tests compare the WebAssembly decoder with it. */

const MATCH_BYTES_MIN = 4;
/** Up to this length, a loop is faster than a call that copies. */
const SHORT_COPY_BYTES = 128;
/** That loop copies this much at a time, so it needs this much room beyond the end. */
const STEP_BYTES = 8;

/**
 * Writes to `out` from `start`, at most up to `limit`, and returns the end, or null if the block is malformed.
 * Matches may reach back to `windowStart`. The bytes between the end and `limit` may be overwritten.
 */
export function decodeByReference(block: Uint8Array, out: Uint8Array, start: number, limit: number, windowStart: number): number | null {
  const { length } = block;
  const input = new DataView(block.buffer, block.byteOffset, length);
  const output = new DataView(out.buffer, out.byteOffset, out.length);
  let at = 0;
  let to = start;
  while (at < length) {
    const token = block[at++] ?? 0;
    let literals = token >> 4;
    for (let more = literals === 15; more && at < length; at++) {
      literals += block[at] ?? 0;
      more = block[at] === 255;
    }
    if (literals > length - at || literals > limit - to) break;
    if (literals <= SHORT_COPY_BYTES && literals + STEP_BYTES <= Math.min(length - at, limit - to))
      copyInSteps(input, at, output, to, literals);
    else out.set(block.subarray(at, at + literals), to);
    at += literals;
    to += literals;
    // The last sequence has no match.
    if (at === length) return to;

    if (length - at < 2) break;
    const from = to - ((block[at] ?? 0) | ((block[at + 1] ?? 0) << 8));
    at += 2;
    let matched = (token & 15) + MATCH_BYTES_MIN;
    for (let more = (token & 15) === 15; more && at < length; at++) {
      matched += block[at] ?? 0;
      more = block[at] === 255;
    }
    if (from === to || from < windowStart || matched > limit - to) break;
    const end = to + matched;
    if (matched <= SHORT_COPY_BYTES) {
      if (to - from >= STEP_BYTES && end + STEP_BYTES <= limit) copyInSteps(output, from, output, to, matched);
      else for (let i = 0; i < matched; i++) out[to + i] = out[from + i] ?? 0;
      to = end;
    }
    // A match may overlap its own output. Each copy then doubles the repeated part.
    while (to < end) {
      const count = Math.min(to - from, end - to);
      out.copyWithin(to, from, from + count);
      to += count;
    }
  }
  return null;
}

function copyInSteps(source: DataView, from: number, target: DataView, to: number, count: number): void {
  let done = 0;
  do {
    target.setInt32(to + done, source.getInt32(from + done, true), true);
    target.setInt32(to + done + 4, source.getInt32(from + done + 4, true), true);
    done += STEP_BYTES;
  } while (done < count);
}

/**
 * Whether a valid block keeps the format's rules for its end, which `decodeByReference` does not need: the last five bytes are literals,
 * and the last match starts at least twelve bytes before the end.
 */
export function hasRegularEnd(block: Uint8Array): boolean {
  let matched = 0;
  for (let at = 0; ; ) {
    const token = block[at++] ?? 0;
    let literals = token >> 4;
    for (let more = literals === 15; more; more = block[at++] === 255) literals += block[at] ?? 0;
    at += literals + 2;
    if (at > block.length) return matched === 0 || (literals >= 5 && matched + literals >= 12);
    matched = (token & 15) + MATCH_BYTES_MIN;
    for (let more = (token & 15) === 15; more; more = block[at++] === 255) matched += block[at] ?? 0;
  }
}
