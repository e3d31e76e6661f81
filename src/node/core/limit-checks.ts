/** Relations that must hold between the limits of different components. */

import { FORWARD_SILENCE_MS } from "../../api/http/proxy/forwarder.ts";
import {
  BACKLOG_BYTES_DEFAULT,
  COMMANDS_PER_BATCH_MAX,
  FAILOVER_TIMEOUT_MS_DEFAULT,
  FAST_HEARTBEAT_MS,
  FENCE_SAFETY_MARGIN_MS,
  HEARTBEAT_POLL_MS,
  HEARTBEAT_TRUST_MS,
  LIST_LIMIT_DEFAULT,
  LIST_LIMIT_MAX,
  OBJECT_BYTES_TARGET,
  OBJECT_CREATE_MS_MAX,
  OWNER_SILENCE_MS,
  OWNERSHIP_CHECK_VALID_MS,
  PAGE_BYTES_DEFAULT,
  PAGE_BYTES_MAX,
  PRODUCER_KEYS_MAX,
  PRODUCER_SLOT_BYTES,
  PRODUCER_SLOTS_MAX,
  PROPOSAL_WAIT_MS,
  RECOVERY_END_MS,
  RECOVERY_UNCLAIMED_MS,
  REQUEST_BYTES_DEFAULT,
  REQUEST_BYTES_MAX,
  SCRUB_AGE_SECONDS_MIN,
  SEGMENT_BYTES_DEFAULT,
  SEGMENT_BYTES_MAX,
  SERVER_PRODUCERS_RESERVED,
  SSE_HEARTBEAT_MS,
  TRANSFER_TIMEOUT_MS,
  TRANSFERS_PROPOSED_MAX,
} from "../../domain/limits.ts";
import { AMPLE_BUDGETS } from "../../domain/memory/memory-budgets.ts";
import { GC_DELAY_MS, LATE_WRITE_MS } from "../../engine/gc/plan.ts";
import { MERGE_DEPTH_MAX, MERGE_INPUT_BYTES_MAX, MERGE_INPUTS_MAX } from "../../engine/merging/settings.ts";
import { BLOCK_BYTES_TARGET, PREPARED_OBJECT_TTL_MS } from "../../engine/objects/limits.ts";
import { LARGE_READ_BYTES_MIN, READ_AHEAD_BYTES_MAX, READ_AHEAD_STEP_BYTES } from "../../engine/read/limits.ts";
import { WAL_STALL_MS } from "../../engine/wal/limits.ts";
import {
  POSTGRES_FAILOVER_CALL_MS,
  POSTGRES_IDLE_TRANSACTION_MS,
  POSTGRES_LOCK_TIMEOUT_MS,
  POSTGRES_STATEMENT_TIMEOUT_MS,
  POSTGRES_TRANSACTION_TIMEOUT_MS,
} from "../../io/sql/postgres/limits.ts";
import { LOG_PAGE_BYTES, SQL_CALL_TIMEOUT_MS, SQLITE_BUSY_MS } from "../../io/sql/sqlite/limits.ts";
import {
  BUCKET_ATTEMPT_TIMEOUT_MS,
  BUCKET_CALL_TIMEOUT_MS,
  BUCKET_OBJECT_BYTES_MAX,
  BUCKET_READ_TIMEOUT_MS_MAX,
  BUCKET_READS_MAX,
  BUCKET_WRITES_MAX,
  S3_CONTROL_SOCKETS_MAX,
} from "../../io/storage/bucket/transport/limits.ts";
import { FILE_CALL_TIMEOUT_MS, TEMPORARY_FILE_KEEP_MS } from "../../io/storage/file/file-object-store.ts";
import { assert } from "../../lib/assert.ts";
import { KIB, MIB } from "../../lib/units.ts";
import { COMMAND_BATCH_BYTES_MAX, PROPOSALS_WAITING_MAX } from "../../metadata/log/proposer.ts";
import {
  HEARTBEAT_INTERVAL_MS,
  MAINTENANCE_COMMANDS_PER_ROUND,
  PREDECESSOR_POLL_MS,
  PREDECESSOR_WATCH_MS_MAX,
  PREPARED_OBJECT_GRACE_MS,
} from "../../metadata/membership/limits.ts";
import { LOG_POLL_MS } from "../../metadata/metadata-log.ts";
import { HEARTBEAT_LIVE_MS } from "../../metadata/state/live-nodes.ts";
import { DRAIN_MOVES_MAX } from "../../services/ownership/balance/balancer.ts";
import { RECOVERY_ATTEMPT_MS } from "../../services/ownership/recovery-attempt.ts";
import { TRANSFER_NOTICE_MS } from "../../services/ownership/transfer-wait.ts";
import { TRANSFERS_PER_CUT_MAX } from "../../services/ownership/transfers.ts";
import { TRANSFER_CUT_MS, TRANSFER_HOLD_OFF_MS } from "../../services/streams/service/release.ts";
import { FAILOVER_TIMEOUT_MS_MIN } from "../config/limits.ts";
import { END_NOTICE_MS } from "./end-registration.ts";

/** In addition to its id and 4 bytes for each key, a stored producer has at most 24 bytes of numbers, and 13 for its routing and counts. */
const PRODUCER_TABLE_BYTES_MAX = (PRODUCER_SLOTS_MAX + SERVER_PRODUCERS_RESERVED) * (PRODUCER_SLOT_BYTES + 4 * PRODUCER_KEYS_MAX + 37);

/** Asserts the relations. Called at startup and by a test. */
export function assertLimitsAgree(): void {
  assert(PAGE_BYTES_DEFAULT <= PAGE_BYTES_MAX, "a default page fits the largest page");
  assert(REQUEST_BYTES_DEFAULT <= REQUEST_BYTES_MAX, "the default request fits the largest request");
  assert(REQUEST_BYTES_MAX * 2 <= AMPLE_BUDGETS.requestBodiesBytes, "the largest request leaves capacity for other requests");
  assert(REQUEST_BYTES_MAX * 2 <= SEGMENT_BYTES_MAX, "one maximal entry and its tail state fit a segment");
  assert(
    REQUEST_BYTES_MAX * 1.5 + 16 * MIB <= SEGMENT_BYTES_MAX,
    "the largest JSON array of one-digit values, which grows by half when stored, fits a segment",
  );
  assert(SEGMENT_BYTES_DEFAULT <= SEGMENT_BYTES_MAX, "a default segment fits the largest segment");
  assert(
    REQUEST_BYTES_MAX * 1.5 + PRODUCER_TABLE_BYTES_MAX <= SEGMENT_BYTES_MAX,
    "the largest append fits a segment with the most producers",
  );
  assert(REQUEST_BYTES_MAX < BACKLOG_BYTES_DEFAULT, "one maximal entry fits the backlog");
  assert(AMPLE_BUDGETS.uploadBytes < BACKLOG_BYTES_DEFAULT, "an upload starts before the backlog is full");
  assert(FAILOVER_TIMEOUT_MS_MIN <= FAILOVER_TIMEOUT_MS_DEFAULT, "the default failover timeout is at least the minimum");
  assert(HEARTBEAT_INTERVAL_MS * 2 <= OWNER_SILENCE_MS, "a node is not considered unresponsive between two heartbeats");
  assert(OWNER_SILENCE_MS <= FAILOVER_TIMEOUT_MS_MIN, "clients are asked to retry before a failover begins");
  assert(LOG_POLL_MS < TRANSFER_NOTICE_MS, "the target of a transfer has read the log before clients are sent there");
  assert(HEARTBEAT_INTERVAL_MS * 2 <= FAILOVER_TIMEOUT_MS_MIN, "the failover timeout spans two heartbeats");
  assert(COMMAND_BATCH_BYTES_MAX <= LOG_PAGE_BYTES, "one batch of commands fits a page of the log");
  assert(
    // A poll makes two calls, each of which may wait for a connection and for its result.
    PREDECESSOR_POLL_MS + 4 * SQL_CALL_TIMEOUT_MS < PREDECESSOR_WATCH_MS_MAX / 2,
    "a successful poll is never slow enough to restart the longest predecessor watch",
  );
  assert(
    2 * HEARTBEAT_INTERVAL_MS + POSTGRES_FAILOVER_CALL_MS < FAILOVER_TIMEOUT_MS_DEFAULT - FENCE_SAFETY_MARGIN_MS,
    "a heartbeat lost with its connection is retried before the node assumes that it may be fenced",
  );
  assert(SQLITE_BUSY_MS < SQL_CALL_TIMEOUT_MS, "a busy database can be distinguished from an unresponsive one");
  assert(
    POSTGRES_IDLE_TRANSACTION_MS < POSTGRES_LOCK_TIMEOUT_MS,
    "a transaction that waits for a paused node's lock acquires it before timing out",
  );
  assert(POSTGRES_LOCK_TIMEOUT_MS < POSTGRES_STATEMENT_TIMEOUT_MS, "a lock timeout can be distinguished from a slow statement");
  assert(POSTGRES_STATEMENT_TIMEOUT_MS < SQL_CALL_TIMEOUT_MS, "a slow server can be distinguished from an unresponsive one");
  assert(POSTGRES_STATEMENT_TIMEOUT_MS < POSTGRES_TRANSACTION_TIMEOUT_MS, "a statement times out before its transaction");
  assert(FILE_CALL_TIMEOUT_MS <= OBJECT_CREATE_MS_MAX, "a file create that starts in time finishes before the prepared object expires");
  assert(OBJECT_CREATE_MS_MAX * 2 <= PREPARED_OBJECT_TTL_MS, "a prepared object lives long enough to be created and committed");
  assert(BUCKET_ATTEMPT_TIMEOUT_MS < WAL_STALL_MS, "a stalled store request is retried before waiting appends fail");
  assert(BUCKET_ATTEMPT_TIMEOUT_MS * 2 < BUCKET_CALL_TIMEOUT_MS, "a call to a store has time for a second attempt");
  assert(BUCKET_CALL_TIMEOUT_MS < BUCKET_READ_TIMEOUT_MS_MAX, "a long read may take longer than all attempts of a short one");
  assert(OBJECT_BYTES_TARGET + SEGMENT_BYTES_MAX <= BUCKET_OBJECT_BYTES_MAX, "the largest stored object can be read back");
  assert(BUCKET_READS_MAX + BUCKET_WRITES_MAX + S3_CONTROL_SOCKETS_MAX < 256, "requests to a store do not wait inside the runtime");
  assert(FILE_CALL_TIMEOUT_MS * 2 <= LATE_WRITE_MS, "a store call finishes before its outcome is assumed to be final");
  assert(GC_DELAY_MS < LATE_WRITE_MS, "the first delete of an object precedes the final one");
  assert(
    Math.max(OBJECT_CREATE_MS_MAX, BUCKET_READ_TIMEOUT_MS_MAX) <= RECOVERY_ATTEMPT_MS,
    "a store call times out before the recovery attempt does",
  );
  assert(OBJECT_CREATE_MS_MAX < LATE_WRITE_MS, "an object create that starts in time finishes before the final delete");
  // Three calls: the create, the check of which writer won, and a read-back if the store does not keep object metadata.
  const s3CreateMs = 3 * BUCKET_CALL_TIMEOUT_MS + 2 * (OBJECT_BYTES_TARGET / KIB);
  assert(s3CreateMs <= OBJECT_CREATE_MS_MAX, "a bucket create that starts in time finishes before the prepared object expires");
  assert(MERGE_DEPTH_MAX <= MERGE_INPUTS_MAX, "one merge can take all overlapping objects, by count");
  assert(MERGE_DEPTH_MAX * OBJECT_BYTES_TARGET <= MERGE_INPUT_BYTES_MAX, "one merge can take all overlapping objects, by size");
  assert(FILE_CALL_TIMEOUT_MS * 2 <= TEMPORARY_FILE_KEEP_MS, "a temporary file outlives the call that writes it");
  assert(MAINTENANCE_COMMANDS_PER_ROUND < PROPOSALS_WAITING_MAX, "a round of maintenance does not fill the queue of proposals");
  assert(HEARTBEAT_POLL_MS * 2 <= FAILOVER_TIMEOUT_MS_MIN / 2, "a heartbeat poll of normal duration does not reset the failure detector");
  assert(
    HEARTBEAT_INTERVAL_MS + HEARTBEAT_POLL_MS < RECOVERY_UNCLAIMED_MS,
    "a recovery in progress is reported in a heartbeat before peers consider it abandoned",
  );
  assert(OWNERSHIP_CHECK_VALID_MS < RECOVERY_END_MS, "an ownership check expires before a successor starts serving");
  assert(HEARTBEAT_TRUST_MS < RECOVERY_END_MS, "with fast failover, the last heartbeat expires before a successor starts serving");
  assert(FAST_HEARTBEAT_MS * 4 <= HEARTBEAT_TRUST_MS, "with fast failover, a late heartbeat does not hold back responses");
  assert(
    HEARTBEAT_TRUST_MS <= FAILOVER_TIMEOUT_MS_MIN - FENCE_SAFETY_MARGIN_MS,
    "fast failover trusts a heartbeat no longer than a peer without it assumes",
  );
  assert(TRANSFERS_PROPOSED_MAX <= COMMANDS_PER_BATCH_MAX, "the commands of a transfer share a batch");
  assert(TRANSFER_CUT_MS + TRANSFER_HOLD_OFF_MS < TRANSFER_TIMEOUT_MS, "a transfer has time for its cutovers");
  assert(TRANSFER_HOLD_OFF_MS < PROPOSAL_WAIT_MS, "a request can wait out the pause of a stream during a transfer");
  assert(DRAIN_MOVES_MAX <= TRANSFERS_PER_CUT_MAX, "one cutover covers all transfers that the balancer has in flight");
  assert(LOG_POLL_MS * 2 <= END_NOTICE_MS, "an ended node keeps responding until its peers have read the end");
  assert(HEARTBEAT_INTERVAL_MS * 2 <= HEARTBEAT_LIVE_MS, "a running node is seen as alive");
  assert(
    SCRUB_AGE_SECONDS_MIN * 1000 >= PREPARED_OBJECT_TTL_MS + PREPARED_OBJECT_GRACE_MS + FILE_CALL_TIMEOUT_MS,
    "an orphan is older than any write that may still be in flight",
  );
  assert(PAGE_BYTES_DEFAULT + 2 * BLOCK_BYTES_TARGET < LARGE_READ_BYTES_MIN, "a default page of small records waits for no large read");
  assert(REQUEST_BYTES_MAX * 2 <= AMPLE_BUDGETS.largeReadsBytes, "reading the largest record leaves capacity for other reads");
  assert(PAGE_BYTES_MAX <= READ_AHEAD_STEP_BYTES, "a step of read-ahead holds the largest page");
  assert(READ_AHEAD_STEP_BYTES * 2 <= READ_AHEAD_BYTES_MAX, "several steps of read-ahead can be in flight");
  assert(LIST_LIMIT_DEFAULT <= LIST_LIMIT_MAX, "a default list fits the largest list");
  assert(SSE_HEARTBEAT_MS * 2 < FORWARD_SILENCE_MS, "a forwarded event stream does not time out between heartbeats");
}
