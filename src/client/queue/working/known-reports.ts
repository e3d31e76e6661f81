/** Recognizes the reports that a job's output had when this delivery started, so that a replay need not send them again. */
import { utf8Encoder } from "../../../lib/bytes.ts";
import { toJsonLine } from "../../../lib/encoding/json-text.ts";
import { REPORT_DIGEST_CHARACTERS, type ReportRange } from "../../../wire/repeated-reports.ts";
import { newSha256 } from "../../payload/sha256.ts";

export class KnownReports {
  /** By digest, the numbers that this delivery has not repeated, with the lowest last. */
  readonly #unusedNumbers = new Map<string, number[]>();
  /** The repeats since the last call of `takeRanges`. */
  #ranges: { from: number; to: number }[] = [];

  constructor(digests: readonly string[]) {
    for (const [number, digest] of [...digests.entries()].reverse()) {
      const numbers = this.#unusedNumbers.get(digest) ?? [];
      numbers.push(number);
      this.#unusedNumbers.set(digest, numbers);
    }
  }

  /** Returns whether the report is a repeat, and notes it if so. Each stored report can be repeated once. */
  tryRepeat(json: string): boolean {
    const number = this.#unusedNumbers.get(digestOf(json))?.pop();
    if (number === undefined) return false;
    const last = this.#ranges.at(-1);
    if (last?.to === number) last.to += 1;
    else this.#ranges.push({ from: number, to: number + 1 });
    return true;
  }

  /** Returns the repeats that have been noted, in their order, and forgets them. */
  takeRanges(): readonly ReportRange[] {
    const ranges = this.#ranges;
    this.#ranges = [];
    return ranges;
  }
}

function digestOf(json: string): string {
  const hasher = newSha256();
  hasher.update(utf8Encoder.encode(toJsonLine(json)));
  return hasher.digest("hex").slice(0, REPORT_DIGEST_CHARACTERS);
}
