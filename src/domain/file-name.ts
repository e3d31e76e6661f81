/**
 * The file name of a payload. It is stored in an ordinary header of the record, so it needs no format of its own, and
 * exports and Kafka consumers keep it. Writers choose it, so it must pass `toSafeFileName` before it names anything.
 */
export const FILE_NAME_HEADER = "pico-file-name";
export const FILE_NAME_BYTES_MAX = 1024;

/** Returns what follows the last slash or backslash. */
export function baseNameOf(path: string): string {
  return path.slice(Math.max(path.lastIndexOf("/"), path.lastIndexOf("\\")) + 1);
}

/** Returns a name that cannot leave a directory, hide in it or disguise its extension. It is empty if nothing is left. */
export function toSafeFileName(name: string): string {
  return baseNameOf(name)
    .replace(/[\p{Cc}\p{Bidi_Control}"*:<>?|]/gu, "_")
    .replace(/^[.\s]+/, "");
}

/** The `Content-Disposition` of a download (RFC 6266). The quoted name is for clients that do not know `filename*`. */
export function attachmentOf(fileName: string): string {
  const name = toSafeFileName(fileName);
  if (name === "") return "attachment";
  const encoded = encodeURIComponent(name).replace(/['()]/g, (character) => `%${character.charCodeAt(0).toString(16)}`);
  return `attachment; filename="${name.replace(/[^\w ()+.@-]/gu, "_")}"; filename*=UTF-8''${encoded}`;
}
