/**
 * The limits that clients can observe, and the constants that several top-level folders share. Any other constant lives beside the
 * code that uses it. `node/core/limit-checks.ts` asserts the relations between them.
 */

import { KIB, MIB } from "../lib/units.ts";

// Names and records.
/** Stream name, in bytes of its decoded UTF-8. */
export const STREAM_NAME_BYTES_MAX = 1024;
/** Content type as stored, in bytes. */
export const CONTENT_TYPE_BYTES_MAX = 1024;
/** Records per Pico batch. A Durable Streams array is limited only by the request size. */
export const BATCH_RECORDS_MAX = 10_000;
export const RECORD_HEADERS_MAX = 256;
/** Total record headers per append. Each blocks the event loop for about half a microsecond. */
export const BATCH_HEADERS_MAX = 131_072;
/** Request body size (`--max-request-size`), which also bounds a record and a batch. */
export const REQUEST_BYTES_DEFAULT = 32 * MIB;
export const REQUEST_BYTES_MAX = 64 * MIB;
/** The values, including lists and objects, in JSON that the server parses whole. The largest settlement of jobs has 180,000. */
export const JSON_VALUES_MAX = 250_000;
/** How deeply such JSON may be nested. */
export const JSON_DEPTH_MAX = 1000;
/** Kafka's default for `max.message.bytes`. */
export const KAFKA_BATCH_BYTES_DEFAULT = MIB + 12;
/** Producer id, in bytes of UTF-8. */
export const PRODUCER_ID_BYTES_MAX = 1024;
/** `Stream-Seq`, in bytes of UTF-8. */
export const STREAM_SEQ_BYTES_MAX = 1024;
/** The producer slots that every stream has. A producer uses one slot per `PRODUCER_SLOT_BYTES` of its id. */
export const PRODUCER_SLOTS_MIN = 10_000;
/** A stream gets up to this many while its node has the memory. Every upload stores them all, within one WAL segment. */
export const PRODUCER_SLOTS_MAX = 250_000;
export const PRODUCER_SLOT_BYTES = 64;
/** The keys that an elastic segment remembers for each producer. Both children of a split inherit a producer that has used more. */
export const PRODUCER_KEYS_MAX = 8;
/** Further slots, which only the server's own producers may take. */
export const SERVER_PRODUCERS_RESERVED = 1000;
/** No producer is evicted this soon after its last append, because it may still retry that. */
export const PRODUCER_RETRY_MS = 10 * 60_000;
/** After this long, any producer may be evicted. */
export const PRODUCER_IDLE_MS = 7 * 24 * 3600 * 1000;
/** How long a stream recognizes the retry of a queue's sender whose producer id another has taken. Clients retry for half as long. */
export const DISPLACED_SENDER_MS = 2 * 60_000;
/** Such senders per stream. Beyond that, the oldest are forgotten early. */
export const DISPLACED_SENDERS_MAX = 10_000;
/** A stream keeps this many of Kafka's idempotent producers for `KAFKA_PRODUCER_IDLE_MS`, and further ones for `PRODUCER_RETRY_MS`. */
export const KAFKA_PRODUCERS_KEPT = 10_000;
export const KAFKA_PRODUCER_IDLE_MS = 24 * 3600 * 1000;
/** Per stream. Below `KAFKA_PRODUCERS_KEPT`, because the producer of an open transaction is never forgotten. */
export const OPEN_TRANSACTIONS_MAX = 5000;
/** The runs of offsets that a stream's tail state holds for open and aborted transactions. A run ends where another writer comes between. */
export const TRANSACTION_RANGES_MAX = 500_000;
/** Partitions in one Kafka request for records or offsets. */
export const KAFKA_REQUEST_PARTITIONS_MAX = 20_000;
/** Offsets, ids and indexes are integers that a double represents exactly. */
export const OFFSET_MAX = Number.MAX_SAFE_INTEGER;

// Topics.
export const PARTITIONS_MAX = 1024;
/** Active segments of an elastic topic. */
export const TOPIC_SEGMENTS_MAX = 256;
/** Records in one page of a topic-wide read. */
export const TOPIC_PAGE_RECORDS_MAX = 10_000;

// Consumer groups.
/** A group's name, and a member's instance and client ids, in bytes of UTF-8. */
export const GROUP_NAME_BYTES_MAX = 255;
export const GROUP_MEMBERS_MAX = 1000;
/** The streams, partitions and active segments that a group's members subscribe to. Checked when a member joins. */
export const GROUP_UNITS_MAX = 10_000;
/** The names in the subscriptions of all of a group's members. */
export const GROUP_SUBSCRIPTION_BYTES_MAX = 2 * MIB;
export const GROUP_OFFSETS_MAX = 100_000;
/** The metadata of one committed offset, and of all offsets of a group. */
export const OFFSET_METADATA_BYTES_MAX = 4 * KIB;
export const GROUP_METADATA_BYTES_MAX = 4 * MIB;
export const GROUP_SESSION_MS_MIN = 1000;
export const GROUP_SESSION_MS_MAX = 300_000;
export const KAFKA_GROUP_MEMBERS_MAX = 4000;
/** As stored: what all members of a Kafka group send in their joins, and separately their assignments. */
export const KAFKA_GROUP_BYTES_MAX = 8 * MIB;
/** The protocols, such as assignors, that one member offers. */
export const KAFKA_MEMBER_PROTOCOLS_MAX = 16;
export const KAFKA_SESSION_MS_MAX = 1_800_000;
/** A queue keeps finished jobs for a group or subscription until that has been behind without progress for this long. */
export const QUEUE_READER_WAIT_MS = 7 * 24 * 3_600_000;

/** Permanent, because it decides which hidden stream holds a transactional id. */
export const TRANSACTION_COORDINATORS = 16;
/** Each coordinator keeps an equal share. Beyond it, a new id takes the place of the longest idle one. */
export const TRANSACTIONAL_IDS_MAX = 160_000;
export const TRANSACTIONAL_ID_BYTES_MAX = 512;
export const TRANSACTIONAL_ID_IDLE_MS = 7 * 24 * 3600 * 1000;
/** Flink asks for this much by default. */
export const TRANSACTION_TIMEOUT_MS_MAX = 3600 * 1000;
/** The partitions and groups of one transaction. */
export const TRANSACTION_PARTICIPANTS_MAX = 10_000;

/** Part of the command version, because `apply` uses it. */
export const FILES_INTERVAL_MS_DEFAULT = 300_000;
export const FILES_INTERVAL_MS_MIN = 1000;
/** A file ends at midnight anyway. */
export const FILES_INTERVAL_MS_MAX = 86_400_000;
/** A hundred years. A larger number is probably in another unit. */
export const TABLE_RETENTION_DAYS_MAX = 36_500;

export const SUBSCRIPTION_ID_BYTES_MAX = 255;
export const SUBSCRIPTION_LEASE_MS_MIN = 1000;
export const SUBSCRIPTION_LEASE_MS_DEFAULT = 30_000;
export const SUBSCRIPTION_LEASE_MS_MAX = 600_000;
export const SUBSCRIPTION_EXPLICIT_STREAMS_MAX = 10_000;
/** The streams that a pattern may match when the subscription is created. Their cursors are stored in one write, of about 30 MB. */
export const SUBSCRIPTION_INITIAL_STREAMS_MAX = 2_000_000;
/** The streams with new records that one wake lists. The next wake lists the others. */
export const SUBSCRIPTION_WAKE_STREAMS_MAX = 1000;
export const SUBSCRIPTIONS_PER_NODE_MAX = 100_000;

// Queues.
/** The shortest TTL of a job's output outlasts a failover by far, so a caller that waits for the result cannot miss it. */
export const OUTPUT_TTL_MS_MIN = 5 * 60_000;

// Payloads.
/** The most that S3 accepts in a single PUT. */
export const PAYLOAD_BYTES_MAX = 5 * 1024 * MIB;
export const PAYLOAD_CONTENT_TYPE_BYTES_MAX = 255;
/** Payloads per append. Each costs a request to the store. */
export const BATCH_PAYLOADS_MAX = 256;
/** Concurrent uploads and downloads that pass through one node. Each holds a few MiB. */
export const PAYLOAD_TRANSFERS_MAX = 128;

// Reads.
/** Default page and SSE chunk (`--max-chunk-size`). */
export const PAGE_BYTES_DEFAULT = 64 * KIB;
/** Memory limit of one read, regardless of the page size that the client requests. */
export const PAGE_BYTES_MAX = 4 * MIB;
/**
 * Framing bytes per page: everything except header names, values and bodies. At two bytes or more per record, this allows at
 * most 65,536 records.
 */
export const PAGE_FRAMING_BYTES_MAX = 128 * KIB;
/** Streams per list page. */
export const LIST_LIMIT_DEFAULT = 1000;
export const LIST_LIMIT_MAX = 10_000;
/** Concurrent live reads (long polls and SSE) per node. */
export const WAITERS_MAX = 100_000;
/** The live reads, or the Kafka connections, that a listener accepts while the node's memory is full. Consumers must still get in. */
export const FULL_NODE_CLIENTS_MAX = 1000;

// WAL.
/** Entry bytes not yet uploaded. Above this, appends fail with `unavailable`. */
export const BACKLOG_BYTES_DEFAULT = 256 * MIB;
/** A WAL segment is sealed at this size (`maxBytesInBatch`). A single entry always fits. */
export const SEGMENT_BYTES_DEFAULT = 8 * MIB;
/** Largest stored WAL segment: one maximal entry with its tail state, and the header. */
export const SEGMENT_BYTES_MAX = 128 * MIB;
/** Concurrent segment writes, for an object store and for a local disk (which writes to two files). */
export const SEGMENTS_IN_FLIGHT_OBJECT = 16;
export const SEGMENTS_IN_FLIGHT_LOCAL = 2;
/** Size of local WAL files after the initial ones. They are preallocated while the earlier files fill. */
export const WAL_FILE_BYTES = 64 * MIB;

/** After a store outage, reads must succeed for this long before the recovery is logged. */
export const STORE_QUIET_PERIOD_MS = 5_000;

// Upload and data objects.
/** Target size of a data object. */
export const OBJECT_BYTES_TARGET = 64 * MIB;
/** Maximum duration of an object create on any store. No create starts with less than this left before the object expires. */
export const OBJECT_CREATE_MS_MAX = 7 * 60_000;

// Scrub, which compares the store with the metadata.
/** How old an orphaned object must be before it is deleted: default, minimum and maximum. */
export const SCRUB_AGE_SECONDS_DEFAULT = 24 * 3600;
export const SCRUB_AGE_SECONDS_MIN = 30 * 60;
export const SCRUB_AGE_SECONDS_MAX = 3650 * 24 * 3600;

// Metadata.
/** Append rates are averages over this period. Every node uses the same one, so the rates of a stream that moved add up across reports. */
export const TRAFFIC_WINDOW_MS = 10_000;
/** Commands in one batch of the command log. */
export const COMMANDS_PER_BATCH_MAX = 256;
/** Rows per read of the command log. */
export const LOG_PAGE_ROWS = 256;
/** Backoff for a batch whose insert failed or whose result was lost. */
export const PROPOSAL_RETRY_MIN_MS = 50;
export const PROPOSAL_RETRY_MAX_MS = 2000;
/** A jump of the database's clock against the monotonic clock that is large enough to pause expiry. */
export const DATABASE_CLOCK_JUMP_MS = 1000;
/** Stream ids reserved at a time (`reserve_ids`). */
export const STREAM_IDS_PER_RESERVATION = 1 << 20;
/** How long a node may miss heartbeats before others fence it. */
export const FAILOVER_TIMEOUT_MS_DEFAULT = 5000;
/** This long before others may fence it, a node assumes that it is fenced until it verifies otherwise. */
export const FENCE_SAFETY_MARGIN_MS = 1000;
/** No request is routed to a node that has sent no heartbeat for this long (two heartbeat intervals). */
export const OWNER_SILENCE_MS = 2000;
/** Interval between polls of peer heartbeats, while there are peers. */
export const HEARTBEAT_POLL_MS = 500;
/** With fast failover, the interval of both heartbeats and polls. */
export const FAST_HEARTBEAT_MS = 250;
/** With fast failover, a node relies on an accepted heartbeat for only this long after sending it. */
export const HEARTBEAT_TRUST_MS = 1000;
/** If no heartbeat has claimed the recovery of a fenced node for this long, the next candidate recovers it. */
export const RECOVERY_UNCLAIMED_MS = 2000;
/** After a failed recovery attempt, a node leaves the recovery to others for this long. */
export const RECOVERY_RETRY_MS = 5000;
/**
 * A recovered registration ends no sooner than this after its tombstone or, with fast failover, after its last heartbeat. Its last
 * ownership check has expired by then.
 */
export const RECOVERY_END_MS = 1500;
/** A check that this node is not fenced stays valid for this long, measured from just before it was requested. */
export const OWNERSHIP_CHECK_VALID_MS = 1000;
// Transfers and balancing.
/** Node ids are chosen by operators and are signed 32-bit integers. */
export const NODE_ID_MIN = -(2 ** 31);
export const NODE_ID_MAX = 2 ** 31 - 1;
/** Capacity weight of a node. */
export const SLOTS_MAX = 1_000_000;
/** A transfer that has not completed by then is cancelled, and the stream keeps its owner. Until then, clients wait at the target. */
export const TRANSFER_TIMEOUT_MS = 30_000;
/** How long a segment's owner has to carry out a requested split or merge. A merge may need a transfer first. */
export const RESHAPE_TIMEOUT_MS = 30_000;
/** Commands of one kind that a transfer or move may have in flight. */
export const TRANSFERS_PROPOSED_MAX = 256;
/** Failovers and moves that a node keeps in its history for operators. */
export const HISTORY_EVENTS_MAX = 20;
/** How long a create, delete, acquire or trim waits for its result before the server responds without it. */
export const PROPOSAL_WAIT_MS = 10_000;

// Pausing garbage collection during a backup.
export const GC_HOLD_SECONDS_MAX = 7 * 24 * 3600;

// Object stores and files.
/** Keys per list page and per delete call. */
export const OBJECT_LIST_LIMIT_MAX = 1000;
export const OBJECT_DELETE_KEYS_MAX = 1000;
/** Backoff for deletes that the store rejected. They are retried indefinitely. */
export const GC_RETRY_MS_MIN = 10_000;
export const GC_RETRY_MS_MAX = 10 * 60_000;

/** Backoff between startup attempts while the node cannot write. */
export const START_RETRY_MS_MIN = 100;
export const START_RETRY_MS_MAX = 2_000;

// HTTP protocols.
export const LONG_POLL_SECONDS_DEFAULT = 25;
export const SSE_SECONDS_DEFAULT = 55;
export const SSE_HEARTBEAT_MS = 15_000;

// The admin API.
/** Items per list in a response: nodes, forks, producers, data objects, transfers. */
export const ADMIN_ITEMS_MAX = 100;

/** How long a signed token is valid. */
export const SIGNED_TOKEN_SECONDS_DEFAULT = 600;
export const SIGNED_TOKEN_SECONDS_MAX = 86_400;
/** A signed token must fit into the request line that common proxies accept. */
export const SIGNED_TOKEN_BYTES_MAX = 4 * KIB;

// The outbox.

/** The stream's name, key, body and headers of one row together. The table's own check enforces it. */
export const OUTBOX_ROW_BYTES_MAX = MIB;
/** How many waiting rows the status and the metrics count at most, and how many failed ones. */
export const OUTBOX_SURVEY_ROWS_MAX = 10_000;
export const OUTBOX_POLL_MS_DEFAULT = 50;
/** A row whose stream does not exist gets an error at this age. */
export const OUTBOX_MISSING_STREAM_MS = 3600 * 1000;
/** While this many streams wait, the rows of any further stream that does not exist get an error at once. */
export const OUTBOX_WAITING_STREAMS_MAX = 10_000;
