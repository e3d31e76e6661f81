/** What `pico head`, `pico ls` and `pico topic` print about a stream. */

import type { StreamState } from "../../client/core/stream/stream-handle.ts";
import type { TopicShape } from "../../client/topic/settings.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { formatTimestamp } from "../../wire/rfc3339.ts";
import { byName } from "../../wire/setting.ts";
import { HEADER_SETTINGS } from "../../wire/stream-settings.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { toOutputLines } from "../framework/terminal-text.ts";

/** A position is null if the responding node does not know it. */
export interface StreamSummary extends Omit<StreamState<unknown>, "tail"> {
  readonly name: string;
  readonly start: number | string | null;
  readonly next: number | string | null;
  /** Absent for a plain stream. */
  readonly topic?: TopicShape;
}

export function printLines(self: ProgramProcess, lines: readonly string[]): Promise<void> {
  const bytes = utf8Encoder.encode(lines.map((line) => `${line}\n`).join(""));
  return self.output.write(toOutputLines(bytes, self.isOutputTerminal));
}

/** The line of `head --json` and `ls --json`. */
export function encodeStreamJson(stream: StreamSummary): string {
  const { name, start, next, isClosed, contentType, ttlSeconds, expiresAtMs } = stream;
  const expiresAt = expiresAtMs === null ? null : formatTimestamp(expiresAtMs);
  const fields = { name, start, next, closed: isClosed, contentType, ttlSeconds, expiresAt };
  return JSON.stringify({ ...fields, ...byName(HEADER_SETTINGS, (setting) => Reflect.get(stream, setting.name)), ...stream.topic });
}

/** `partitions=8` or `segments=1..64`, like the flags of `pico create`. */
export function describeShape({ partitions, minSegments, maxSegments }: TopicShape): string {
  return partitions === null ? `segments=${minSegments}..${maxSegments}` : `partitions=${partitions}`;
}

export function timeOrDash(ms: number | null): string {
  return ms === null ? "-" : new Date(ms).toISOString();
}
