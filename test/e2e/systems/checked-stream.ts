/** A stream of numbered lines, written and read with `pico`. It knows which lines were acknowledged. */
import { expect } from "bun:test";
import type { Shell } from "./shell.ts";

const LINES_PER_APPEND = 500;
/** Lets a command outlast a restart or a failover. */
const RETRY = "--retry-sec 120";

export class CheckedStream {
  #lineCount = 0;

  private constructor(private readonly name: string) {}

  /** Creates the stream, with its first lines. */
  static async create(shell: Shell, name: string): Promise<CheckedStream> {
    const stream = new CheckedStream(name);
    await shell.run(`pico create ${name} --content-type text/plain`);
    await stream.append(shell);
    return stream;
  }

  async append(shell: Shell): Promise<void> {
    await shell.run(`seq ${this.#lineCount} ${this.#lineCount + LINES_PER_APPEND - 1} | pico append ${this.name} ${RETRY}`);
    this.#lineCount += LINES_PER_APPEND;
  }

  /** Checks that the stream has each acknowledged line at its offset, and nothing else. */
  async expectComplete(shell: Shell): Promise<void> {
    const expected = Array.from({ length: this.#lineCount }, (_, offset) => `${offset}\t${offset}`);
    expect((await shell.run(`pico read ${this.name} ${RETRY}`)).split("\n")).toEqual(expected);
  }
}
