/** Standard input and output as byte streams with backpressure. At most one chunk is held in memory. */
import fs from "node:fs";
import { errnoOf } from "../../io/storage/file/errors.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { messageOf } from "../../lib/errors.ts";
import { type DataInput, type DataOutput, OutputClosed } from "./program-process.ts";

/** The retry delay after EAGAIN, if another process made the descriptor non-blocking. Writes back off up to the maximum. */
const RETRY_MS = 2;
const RETRY_MS_MAX = 100;

export function standardInput(fileDescriptor: number, isTerminal: boolean, clock: Clock): DataInput {
  return {
    isTerminal,
    get sizeBytes() {
      return regularFileBytes(fileDescriptor);
    },
    setRawMode: (isRaw) => void process.stdin.setRawMode(isRaw),
    async read(buffer) {
      for (;;) {
        try {
          return await readSome(fileDescriptor, buffer);
        } catch (error) {
          // Windows reports the end of a pipe this way.
          if (errnoOf(error) === "EOF") return 0;
          if (errnoOf(error) !== "EAGAIN") throw new Error(`failed to read the input: ${messageOf(error)}`, { cause: error });
        }
        await sleep(clock, RETRY_MS);
      }
    },
  };
}

export function standardOutput(fileDescriptor: number, clock: Clock): DataOutput {
  return {
    async write(bytes) {
      let retryMs = RETRY_MS;
      for (let at = 0; at < bytes.length; ) {
        try {
          at += await writeSome(fileDescriptor, bytes.subarray(at));
          retryMs = RETRY_MS;
        } catch (error) {
          if (errnoOf(error) === "EPIPE") throw new OutputClosed("the output was closed");
          if (errnoOf(error) !== "EAGAIN") throw new Error(`failed to write the output: ${messageOf(error)}`, { cause: error });
          await sleep(clock, retryMs);
          retryMs = Math.min(2 * retryMs, RETRY_MS_MAX);
        }
      }
    },
  };
}

function regularFileBytes(fileDescriptor: number): number | null {
  try {
    const stats = fs.fstatSync(fileDescriptor);
    return stats.isFile() ? stats.size : null;
  } catch {
    // The input is closed; the first read reports that.
    return null;
  }
}

function readSome(fileDescriptor: number, buffer: Uint8Array): Promise<number> {
  return new Promise((resolve, reject) => {
    fs.read(fileDescriptor, buffer, 0, buffer.length, null, (error, count) => (error === null ? resolve(count) : reject(error)));
  });
}

function writeSome(fileDescriptor: number, bytes: Uint8Array): Promise<number> {
  return new Promise((resolve, reject) => {
    fs.write(fileDescriptor, bytes, 0, bytes.length, null, (error, count) => (error === null ? resolve(count) : reject(error)));
  });
}

/** Whether the process belongs to a terminal, even if its standard streams are redirected. */
export function hasControllingTerminal(): boolean {
  try {
    fs.closeSync(fs.openSync("/dev/tty", "r"));
    return true;
  } catch {
    return process.stdin.isTTY === true;
  }
}
