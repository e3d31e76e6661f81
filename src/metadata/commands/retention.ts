/** A stream's retention limits, and changes to them. */
import { changes, optional, struct, type ValueOf, varint } from "./field-format.ts";

const LIMITS = {
  /** Keeps the records whose timestamp is at most this old. */
  ms: optional(varint),
  /** Keeps the newest records that hold this many bytes. */
  bytes: optional(varint),
};

/** A record is trimmed once it is outside either limit. Null means no limit. */
export const Retention = struct(LIMITS);
export type Retention = ValueOf<typeof Retention>;

/** An absent limit stays as it is, and null removes it. */
export const RetentionChange = changes(LIMITS);
export type RetentionChange = ValueOf<typeof RetentionChange>;

/** Returns undefined if there is no limit, which is how a stream's settings represent that. */
export function retentionOf(ms: number | null, bytes: number | null): Retention | undefined {
  return ms === null && bytes === null ? undefined : { ms, bytes };
}

export function changeRetention(current: Retention | undefined, change: RetentionChange): Retention | undefined {
  const { ms = current?.ms ?? null, bytes = current?.bytes ?? null } = change;
  return retentionOf(ms, bytes);
}

export function sameRetention(left: Retention | undefined, right: Retention | undefined): boolean {
  return left?.ms === right?.ms && left?.bytes === right?.bytes;
}

/** Returns the settings with this retention. Settings without retention have no such property. */
export function withRetention<T extends { readonly retention?: Retention }>(
  settings: T,
  retention: Retention | undefined,
): Omit<T, "retention"> & { readonly retention?: Retention } {
  const { retention: _previous, ...others } = settings;
  return retention === undefined ? others : { ...others, retention };
}
