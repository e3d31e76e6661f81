/** What the steps of one copy share. */
import type { Clock } from "../../../lib/clock.ts";
import type { RemoteStream } from "../remote/remote-stream.ts";
import type { Original } from "../source/original.ts";
import type { UnfinishedJobs } from "../source/unfinished-jobs.ts";
import type { Progress } from "./progress.ts";

export interface CopyOptions {
  readonly source: RemoteStream;
  readonly target: RemoteStream;
  readonly isBackup: boolean;
  /** Null for a server. */
  readonly backupAtMs: number | null;
  readonly keepsOffsets: boolean;
  readonly keepsRetention: boolean;
  /** Whether the jobs of this queue of the backup must not be appended, because they would repeat their steps. */
  readonly hasWorkflows: (queue: string) => Promise<boolean>;
  readonly pageBytes: number;
  readonly clock: Clock;
  readonly progress: Progress;
  /** Takes a line of the report. */
  readonly report: (line: string) => void;
}

export interface CopyPlan extends CopyOptions {
  readonly original: Original;
  /** The records are appended to a queue's source. */
  readonly isAppendingJobs: boolean;
  /** Null unless the queues of the backup decide which records are appended. */
  readonly jobs: UnfinishedJobs | null;
  /** Collects what the copy has left undone. */
  readonly problems: string[];
}
