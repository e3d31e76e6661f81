/** Asks for a secret at a terminal, without showing what is typed. */
import { utf8Decoder } from "../../lib/bytes.ts";
import { KIB } from "../../lib/units.ts";
import type { ProgramProcess } from "./program-process.ts";

const CTRL_C = 0x03;
const CTRL_U = 0x15;
/** Ctrl-D, line feed and carriage return. */
const END_KEYS = [0x04, 0x0a, 0x0d];
const BACKSPACE_KEYS = [0x08, 0x7f];
/** More than a provider's token may have, so that one that is too large is reported as such. */
const SECRET_BYTES_MAX = 128 * KIB;

/** Returns the line, or null after Ctrl-C, which raw mode delivers as a key instead of a signal. */
export async function promptSecret({ input, errors }: ProgramProcess, prompt: string): Promise<string | null> {
  // Echo is off before the prompt appears, so that nothing typed in response to it is shown.
  input.setRawMode?.(true);
  errors.write(prompt);
  try {
    const typed: number[] = [];
    const buffer = new Uint8Array(SECRET_BYTES_MAX);
    for (;;) {
      const count = await input.read(buffer);
      for (const key of count === 0 ? END_KEYS : buffer.subarray(0, count)) {
        if (key === CTRL_C) return null;
        if (END_KEYS.includes(key)) return utf8Decoder.decode(Uint8Array.from(typed));
        if (key === CTRL_U) typed.length = 0;
        else if (BACKSPACE_KEYS.includes(key)) typed.pop();
        else if (typed.length < SECRET_BYTES_MAX) typed.push(key);
      }
    }
  } finally {
    input.setRawMode?.(false);
    errors.write("\n");
  }
}
