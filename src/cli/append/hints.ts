/**
 * The commands that `pico append` suggests after a failure. Each repeats the flags of the failed run, so it reaches the same
 * stream from any shell. Lines are skipped with `--from-line`, not by a filter, so line numbers stay those of the file
 * however often a run is resumed.
 */

import { shellQuote } from "../../lib/shell-quote.ts";
import { repeatFlags, serverFlags } from "../connection/server-flags.ts";
import type { FlagValues } from "../framework/flag-values.ts";
import { ADD_ENCODING, nulRemedy } from "./input-encoding.ts";
import type { InputRemedy } from "./invalid-input.ts";

export class AppendHints {
  readonly #name: string;
  readonly #values: FlagValues;
  readonly #command: string;

  /** With `queue`, the commands are those of `pico queue send`, and `name` is that queue's source. */
  constructor(name: string, values: FlagValues, queue: string | null = null) {
    this.#name = shellQuote(name.startsWith("/") ? name : `/${name}`);
    this.#values = values;
    this.#command = queue === null ? `pico append ${this.#name}` : `pico queue send ${shellQuote(queue)}`;
  }

  /** The command that prints the stream from `position`, or from its start if that is null. */
  read(position: string | null): string {
    return `pico read ${this.#name}${position === null ? "" : ` --from ${shellQuote(position)}`}${this.#repeat("--partition")}${serverFlags(this.#values)}`;
  }

  /** The command that appends the same input from `line` on. */
  resume(line: number): string {
    return `${this.#append(`${line === 1 ? "" : ` --from-line ${line}`}${this.#repeat("--encoding")}`)} < FILE`;
  }

  /** Advice that ends in the command that gets past invalid input. */
  remedy(remedy: InputRemedy): string {
    switch (remedy.kind) {
      case "skip":
        return `correct it and resume there, or skip it with: ${this.resume(remedy.lastLine + 1)}`;
      case "correct":
        return `correct it, then resume with: ${this.resume(remedy.line)}`;
      case "decode":
        return `if the input has another encoding, ${ADD_ENCODING}; otherwise correct it; then resume with: ${this.resume(remedy.line)}`;
      case "decompress":
        return `to decompress it: ${remedy.compression} -dc FILE | ${this.#append(this.#repeat("--from-line", "--encoding"))}`;
      case "nul":
        return `${nulRemedy(remedy.line)}; then resume with: ${this.resume(remedy.line)}`;
    }
  }

  #append(inputFlags: string): string {
    const headers = this.#values.list("--header").map(({ text }) => ` --header ${shellQuote(text)}`);
    const recordFlags =
      this.#repeat("--key", "--key-field", "--event-time", "--event-time-field", "--partition", "--delay", "--format") + headers.join("");
    const requestFlags = this.#repeat("--batch", "--content-type", "--retry-sec");
    return `${this.#command}${inputFlags}${recordFlags}${requestFlags}${serverFlags(this.#values)}`;
  }

  #repeat(...flags: readonly string[]): string {
    return repeatFlags(this.#values, ...flags);
  }
}
