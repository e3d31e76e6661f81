/** Some short stories, each with a backup that begins at every step, and that copies the WAL of one node before those of the others. */
import { PARTS } from "./session.ts";

export const RESTORE_SET_UPS = [
  { cluster: true, finished: "stream" },
  { cluster: true, finished: "topic", sourcesApart: true },
  { cluster: true, finished: "stream", parksAtOnce: true },
];

export const BATCH = { do: "pass", forMs: 250 };
export const RECEIVE_CHILD = { do: "receive", queue: "children" };
export const START = [{ do: "send", name: "p" }, { do: "receive" }];
export const CALL = [
  { do: "send", queue: "children", name: "c", job: "p" },
  { do: "call", job: "p", name: "work", children: ["c"] },
  { do: "sleep", job: "p" },
];

export const EARLIER_JOB = [{ do: "send", name: "earlier" }, { do: "cancel", job: "earlier" }, BATCH];
const LATER_JOB = [
  { do: "send", name: "later" },
  { do: "cancel", job: "later" },
];

/** A backup begins between two of a story's chapters. */
const STORIES = {
  "a child succeeds": [START, CALL, [RECEIVE_CHILD, { do: "succeed", job: "c" }], [BATCH]],
  "a child and its parent succeed": [
    [...START, ...CALL],
    [RECEIVE_CHILD, { do: "succeed", job: "c" }, BATCH, { do: "receive" }, { do: "succeed", job: "p" }],
  ],
  "a parent waits": [START, [{ do: "sleep", job: "p" }], CALL],
  "a parent is cancelled": [[...START, ...CALL], [{ do: "cancel", job: "p" }], [BATCH]],
  "a job dies": [EARLIER_JOB, START, [{ do: "reject", job: "p" }], [BATCH]],
};

export function* restoreSequences() {
  for (const [story, chapters] of Object.entries(STORIES)) {
    for (let chapter = 1; chapter < chapters.length; chapter++) {
      for (const name of Object.keys(PARTS)) {
        // A backup takes a while to begin, so it does that before the chapter whose records are still to be appended.
        const begin = chapters[chapter][0] === BATCH ? chapter - 1 : chapter;
        const steps = chapters.toSpliced(chapter, 0, { do: "copyWal", name }).toSpliced(begin, 0, { do: "beginBackup" }).flat();
        yield {
          name: `${story}, and the node of "${name}" goes back to chapter ${chapter}`,
          steps: [...steps, { do: "restore" }, ...LATER_JOB],
        };
      }
    }
  }
}
