/** How a JSON document carries a key, which may be any bytes. */
import { decodeUtf8 } from "../lib/bytes.ts";

/** Returns `key` for UTF-8, `key_b64` for other bytes, and neither for null. */
export function keyMembersOf(key: Uint8Array | null): { readonly key?: string; readonly key_b64?: string } {
  if (key === null) return {};
  const text = decodeUtf8(key);
  return text === null ? { key_b64: key.toBase64() } : { key: text };
}
