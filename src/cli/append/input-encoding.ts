/** Converts a user's text to UTF-8. Its encoding is that of its byte order mark, or else that of `--encoding`, or else UTF-8. */
import { isUtf8 } from "node:buffer";
import { utf8Encoder } from "../../lib/bytes.ts";
import { byteOrderMarkOf } from "../../lib/encoding/saved-text.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { InvalidInput } from "./invalid-input.ts";

export const INPUT_ENCODINGS = ["utf-8", "utf-16le", "utf-16be", "windows-1252"] as const;
export type InputEncoding = (typeof INPUT_ENCODINGS)[number];

export const ENCODING_FLAG: FlagDefinition = defineCallFlag(
  "--encoding",
  INPUT_ENCODINGS.join("|"),
  `encoding of text without a byte order mark: ${INPUT_ENCODINGS.join(", ")}; records are stored as UTF-8`,
  "utf-8",
);

export const ADD_ENCODING = "add --encoding with its name, such as windows-1252";

/** `--encoding` applies to the whole input, so it does not help if UTF-16 begins on a later line. */
export function nulRemedy(line: number): string {
  const ifUtf16 = line === 1 ? "the input is UTF-16 from Windows, add --encoding utf-16le" : "the rest is UTF-16, convert it to UTF-8";
  return `if ${ifUtf16}; if it is UTF-8 with NUL bytes, add --encoding utf-8`;
}

export class InputDecoder {
  readonly encoding: InputEncoding;
  /** The length of the byte order mark, which the caller skips. */
  readonly markBytes: number;
  readonly #decoder: TextDecoder;
  readonly #allowsNul: boolean;

  /** `start` holds the first bytes of the input. */
  constructor(start: Uint8Array, given: InputEncoding | null) {
    const mark = byteOrderMarkOf(start);
    this.encoding = mark?.encoding ?? given ?? "utf-8";
    this.markBytes = mark?.bytes.length ?? 0;
    this.#decoder = new TextDecoder(this.encoding, { fatal: true, ignoreBOM: true });
    this.#allowsNul = given !== null;
  }

  /** Such input must pass through `convertUtf16` first, because the bytes of its characters include those of line feeds and quotes. */
  get isUtf16(): boolean {
    return this.encoding === "utf-16le" || this.encoding === "utf-16be";
  }

  /** Converts the next bytes of the input, which may end within a character. Returns null if they are invalid. */
  convertUtf16(bytes: Uint8Array, { isEnd }: { readonly isEnd: boolean }): Uint8Array | null {
    try {
      return utf8Encoder.encode(this.#decoder.decode(bytes, { stream: !isEnd }));
    } catch {
      return null;
    }
  }

  /** Returns a line or a value as valid UTF-8. `subject` names it in an error, and `line` is where to resume. Throws `InvalidInput`. */
  toUtf8(bytes: Uint8Array, subject: string, line: number): Uint8Array {
    this.refuseNul(bytes, subject, line);
    if (this.encoding === "windows-1252") return utf8Encoder.encode(this.#decoder.decode(bytes));
    if (isUtf8(bytes)) return bytes;
    const problem = `${subject} is not UTF-8`;
    // `--encoding` is no remedy here, because the mark takes precedence.
    if (this.markBytes > 0) throw new InvalidInput(`${problem}, despite the input's byte order mark`, { kind: "skip", lastLine: line });
    throw new InvalidInput(problem, { kind: "decode", line });
  }

  /** Whether `toUtf8` would return the bytes as they are. */
  isCleanUtf8(bytes: Uint8Array): boolean {
    return this.encoding !== "windows-1252" && !this.#hasRefusedNul(bytes) && isUtf8(bytes);
  }

  /** Text has no NUL bytes unless `--encoding` is given, because UTF-16 without a mark is often valid UTF-8 as well. */
  refuseNul(bytes: Uint8Array, subject: string, line: number): void {
    if (this.#hasRefusedNul(bytes)) throw new InvalidInput(`${subject} has a NUL byte`, { kind: "nul", line });
  }

  #hasRefusedNul(bytes: Uint8Array): boolean {
    return !this.#allowsNul && bytes.includes(0);
  }
}
