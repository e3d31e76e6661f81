/** Tells a queue which of the jobs that it has results or steps of are erased, although their records may be gone. */
import type { JobOrigin } from "../../../wire/jobs.ts";

export interface ErasedJobTest {
  /** Whether some request of the running erasure has this key. */
  hasKey(key: Uint8Array): boolean;
  /**
   * Whether the job with this key that was sent at `origin` is erased. It is not if it came after the request, or from another source. If
   * the key is unknown, pass null, and this tells whether a job with one of the keys would be erased.
   */
  covers(origin: JobOrigin, key: Uint8Array | null): Promise<boolean>;
  /** Whether a dead letter or a kept job shows that the job at `origin` is erased. */
  names(origin: JobOrigin): Promise<boolean>;
}
