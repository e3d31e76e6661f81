/** The progress line of a payload's transfer. */
import type { PayloadProgress } from "../../client/payload/source.ts";
import { formatBytes } from "../../lib/format-count.ts";

const BAR_CELLS = 24;
const VERBS: Readonly<Record<PayloadProgress["phase"], string>> = { hash: "hashing", upload: "uploading", download: "downloading" };

/** `uploading [######------------------] 25 % of 2.0 GiB`. */
export function formatProgressBar({ phase, doneBytes, totalBytes }: PayloadProgress): string {
  const share = totalBytes === 0 ? 1 : Math.min(1, doneBytes / totalBytes);
  const bar = "#".repeat(Math.floor(share * BAR_CELLS)).padEnd(BAR_CELLS, "-");
  return `${VERBS[phase]} [${bar}] ${Math.floor(share * 100)} % of ${formatBytes(totalBytes)}`;
}
