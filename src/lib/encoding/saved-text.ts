/** Text that a user has saved: UTF-8, unless a byte order mark says otherwise, as in the files of Excel and Windows PowerShell. */

const MARKS = [
  { encoding: "utf-8", bytes: [0xef, 0xbb, 0xbf] },
  { encoding: "utf-16le", bytes: [0xff, 0xfe] },
  { encoding: "utf-16be", bytes: [0xfe, 0xff] },
] as const;

export type ByteOrderMark = (typeof MARKS)[number];

/** Returns the byte order mark that `start` begins with, or null. */
export function byteOrderMarkOf(start: Uint8Array): ByteOrderMark | null {
  return MARKS.find(({ bytes }) => bytes.every((byte, at) => start[at] === byte)) ?? null;
}

/** Returns a line of UTF-8 without the byte order mark that it starts with, if any. */
export function withoutByteOrderMark(line: Uint8Array): Uint8Array {
  return line[0] === 0xef && line[1] === 0xbb && line[2] === 0xbf ? line.subarray(3) : line;
}

/** Decodes a whole file, without its byte order mark. Invalid bytes become U+FFFD. */
export function decodeSavedText(bytes: Uint8Array): string {
  return new TextDecoder(byteOrderMarkOf(bytes)?.encoding).decode(bytes);
}
