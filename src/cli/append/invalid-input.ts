import type { Compression } from "../../lib/encoding/compression-magic.ts";

/** How a second run gets past invalid input. */
export type InputRemedy =
  /** The record ends on `lastLine`, and can be left out. */
  | { readonly kind: "skip"; readonly lastLine: number }
  /** It is not known where the record that starts on `line` ends, so it has to be corrected. */
  | { readonly kind: "correct"; readonly line: number }
  /** `line` is not UTF-8. Either the input has another encoding, or it is damaged. */
  | { readonly kind: "decode"; readonly line: number }
  /** `line` has a NUL byte. Either the encoding is wrong, or the byte is meant. */
  | { readonly kind: "nul"; readonly line: number }
  | { readonly kind: "decompress"; readonly compression: Compression };

/** Part of the input of `pico append` cannot become a record. The message names the line. */
export class InvalidInput extends Error {
  override readonly name = "InvalidInput";

  constructor(
    message: string,
    readonly remedy: InputRemedy,
  ) {
    super(message);
  }
}

export function describeTooLong(subject: string, bytesMax: number): string {
  return `${subject} is longer than ${bytesMax} bytes, the largest record (pico append --file uploads more as a payload)`;
}
