/** The rows of the table of growth, in the order in which they run. */
import type { Row } from "./row.ts";
import { GROUP_ROWS } from "./rows/groups.ts";
import { QUEUE_ROWS } from "./rows/queues.ts";
import { REQUEST_ROWS } from "./rows/requests.ts";
import { STREAM_ROWS } from "./rows/streams.ts";
import { TOPIC_ROWS } from "./rows/topics.ts";

export const ROWS: readonly Row[] = [...TOPIC_ROWS, ...GROUP_ROWS, ...STREAM_ROWS, ...QUEUE_ROWS, ...REQUEST_ROWS];
