/** The size to which a stream's size limit applies. Unlike the stored size, it is before compression, and that of one partition or segment. */
import { formatBytes } from "../format.js";
import { sendForJson } from "../requests.js";
import { encodeName } from "../routes.js";
import { WRITE_TIMEOUT_MS } from "../streams-api.js";

/** Resolves to a text such as `about 9.8 MiB`, or to null if the node cannot measure the size now. */
export async function readLimitedSize(name, signal) {
  const [{ value: response }] = await Promise.allSettled([
    sendForJson(`/pico/_sys/size${encodeName(name)}`, { signal, timeoutMs: WRITE_TIMEOUT_MS }),
  ]);
  if (response === undefined) return null;
  const { bytes, isComplete } = response.value;
  return bytes === 0 ? formatBytes(0) : `${isComplete ? "about" : "at least"} ${formatBytes(bytes)}`;
}

/** Says what the limit applies to. `partitions` is that of a configuration, and `size` comes from `readLimitedSize`. */
export function describeSizeLimit({ partitions }, size) {
  const rule = "The size limit counts bytes before compression";
  if (partitions === 1) return size === null ? `${rule}.` : `${rule}. The stream has ${size}.`;
  const part = typeof partitions === "number" ? "partition" : "active segment with its ancestors";
  return `${rule}, in each ${part}.${size === null ? "" : ` The largest has ${size}.`}`;
}
