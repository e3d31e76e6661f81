/** The rows of the table of growth, in the order in which they run. */
import type { Row } from "./row.ts";
import { GROUP_ROWS } from "./rows/groups.ts";
import { JOB_STREAM_ROWS } from "./rows/job-streams.ts";
import { QUEUE_ROWS } from "./rows/queues.ts";
import { CONNECTION_ROWS, FORMAT_ROWS } from "./rows/requests.ts";
import { STREAM_ROWS } from "./rows/streams.ts";
import { TOPIC_ROWS } from "./rows/topics.ts";

export const ROWS: readonly Row[] = [...TOPIC_ROWS, ...GROUP_ROWS, ...STREAM_ROWS, ...QUEUE_ROWS, ...JOB_STREAM_ROWS, ...CONNECTION_ROWS];

/** The rows of formats are many, so they run only on demand. */
export const ALL_ROWS: readonly Row[] = [...ROWS, ...FORMAT_ROWS];
