/**
 * The store keys of payloads: `<cluster>/payloads/<scope id>/<period, 8 digits>/<32 random hex digits>-<SHA-256 in hex>`. The hash
 * lets a backup or a scrub verify an object without finding its record.
 *
 * The note of a record key (`services/payloads/key-notes.ts`) has the same form, with zeros in place of the random digits.
 */

export interface PayloadPeriod {
  readonly scopeId: number;
  readonly period: number;
}

export interface PayloadName extends PayloadPeriod {
  readonly random: string;
  readonly sha256: string;
}

const PATH_FORM = /^([1-9]\d{0,14})\/(\d{8})\/([0-9a-f]{32})-([0-9a-f]{64})$/;
const KEY_NOTE_DIGITS = "0".repeat(32);

export function payloadsPrefix(clusterId: string): string {
  return `${clusterId}/payloads/`;
}

export function scopePrefix(clusterId: string, scopeId: number): string {
  return `${payloadsPrefix(clusterId)}${scopeId}/`;
}

export function formatPeriod(period: number): string {
  return String(period).padStart(8, "0");
}

/** The part of the key after the prefix. A payload's URL has it too. */
export function payloadPath({ scopeId, period, random, sha256 }: PayloadName): string {
  return `${scopeId}/${formatPeriod(period)}/${random}-${sha256}`;
}

/** The inverse of `payloadPath`. Returns null for any other text. */
export function parsePayloadPath(path: string): PayloadName | null {
  const [, scopeId, period, random, sha256] = PATH_FORM.exec(path) ?? [];
  return random === undefined || sha256 === undefined ? null : { scopeId: Number(scopeId), period: Number(period), random, sha256 };
}

export function payloadKey(clusterId: string, name: PayloadName): string {
  return payloadsPrefix(clusterId) + payloadPath(name);
}

/** The inverse of `payloadKey`. Returns null for any other key. */
export function parsePayloadKey(clusterId: string, key: string): PayloadName | null {
  const prefix = payloadsPrefix(clusterId);
  return key.startsWith(prefix) ? parsePayloadPath(key.slice(prefix.length)) : null;
}

export function keyNoteName({ scopeId, period }: PayloadPeriod, recordKey: Uint8Array): PayloadName {
  return { scopeId, period, random: KEY_NOTE_DIGITS, sha256: Bun.CryptoHasher.hash("sha256", recordKey, "hex") };
}

export function keyNotesPrefix(clusterId: string, { scopeId, period }: PayloadPeriod): string {
  return `${scopePrefix(clusterId, scopeId)}${formatPeriod(period)}/${KEY_NOTE_DIGITS}-`;
}

export function isKeyNote(name: PayloadName | null): boolean {
  return name?.random === KEY_NOTE_DIGITS;
}
