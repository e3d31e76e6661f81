/**
 * The limits that clients can observe, and the constants that several top-level folders share. Any other constant lives beside the
 * code that uses it. `core/limit-checks.ts` asserts the relations between them.
 */

export const KIB = 1024;
export const MIB = 1024 * KIB;

// Names and records (contract README, "limits").
/** Stream name, in bytes of its decoded UTF-8. */
export const STREAM_NAME_BYTES_MAX = 1024;
/** Content type as stored, in bytes. */
export const CONTENT_TYPE_BYTES_MAX = 1024;
/** Records of one Pico batch. A Durable Streams array is limited only by the request size. */
export const BATCH_RECORDS_MAX = 10_000;
export const RECORD_HEADERS_MAX = 256;
/** Headers of all records of one append: each costs half a microsecond, in which the node does nothing else. */
export const BATCH_HEADERS_MAX = 131_072;
/** Request body; hence also one record and one batch. Can be set (`--max-request-size`). */
export const REQUEST_BYTES_DEFAULT = 32 * MIB;
export const REQUEST_BYTES_MAX = 64 * MIB;
/** Request bodies, from their first byte until the answer, all together. */
export const REQUEST_BODIES_BYTES_MAX = 256 * MIB;
/** Producer id, in bytes of UTF-8. */
export const PRODUCER_ID_BYTES_MAX = 1024;
/** `Stream-Seq`, in bytes of UTF-8. */
export const STREAM_SEQ_BYTES_MAX = 1024;
/** Producers that a stream remembers (DESIGN 5), each with a place for every so many bytes of its id: beyond, those that were idle for so long give their places to another. */
export const PRODUCERS_MAX = 10_000;
export const PRODUCER_PLACE_BYTES = 64;
export const PRODUCER_IDLE_MS = 7 * 24 * 3600 * 1000;
/** Offsets, ids and indexes are whole numbers that a double holds exactly. */
export const OFFSET_MAX = Number.MAX_SAFE_INTEGER;

// Reads.
/** Default page and SSE chunk (`--max-chunk-size`). */
export const PAGE_BYTES_DEFAULT = 64 * KIB;
/** What one read may collect in memory, whatever the client asks for. */
export const PAGE_BYTES_MAX = 4 * MIB;
/** Of a page, what is stored beside names, values and bodies: at least two bytes a record, so 65,536 records at most. */
export const PAGE_FRAMING_BYTES_MAX = 128 * KIB;
/** Streams in one page of a list. */
export const LIST_LIMIT_DEFAULT = 1000;
export const LIST_LIMIT_MAX = 10_000;
/** Live reads (long polls and SSE) of one node. */
export const WAITERS_MAX = 100_000;

// WAL.
/** Entry bytes not yet uploaded; beyond, appends answer `unavailable`. */
export const BACKLOG_BYTES_DEFAULT = 256 * MIB;
/** A batch seals at this size (`maxBytesInBatch`), except that one entry always fits. */
export const SEGMENT_BYTES_DEFAULT = 8 * MIB;
/** Largest stored WAL segment: one maximal entry with its tail state, and the header. */
export const SEGMENT_BYTES_MAX = 128 * MIB;
/** Segments being written at once: object stores, and the two files of the local disk. */
export const SEGMENTS_IN_FLIGHT_OBJECT = 16;
export const SEGMENTS_IN_FLIGHT_LOCAL = 2;
/** Size of the files of a local WAL after the first ones; they are prepared while those fill. */
export const WAL_FILE_BYTES = 64 * MIB;

/** Reads of a store that have failed must work for this long before the log says that they do. */
export const STORE_CALM_MS = 5_000;

// Upload and data objects (DESIGN 6).
/** Target size of a data object. */
export const OBJECT_BYTES_TARGET = 64 * MIB;
/** The longest that one create of an object may be under way, whatever the store: none is begun so shortly before the expiry. */
export const OBJECT_CREATE_MS_MAX = 7 * 60_000;

/** Long work gives way to other work after this much: a millisecond or two. */
export const WORK_SLICE_BYTES = 1 * MIB;
export const WORK_SLICE_STEPS = 512;
/** And after this much time, where single steps are long, as a walk over thousands of forks is. */
export const WORK_SLICE_MS = 10;

// Scrub: store and metadata compared.
/** Age that an orphan needs before it is deleted: as asked for by default, and at least. */
export const SCRUB_AGE_SECONDS_DEFAULT = 24 * 3600;
export const SCRUB_AGE_SECONDS_MIN = 30 * 60;
export const SCRUB_AGE_SECONDS_MAX = 3650 * 24 * 3600;

// Metadata.
/** Commands in one batch of the command log. */
export const COMMANDS_PER_BATCH_MAX = 256;
/** Rows of one read of the log. */
export const LOG_PAGE_ROWS = 256;
/** Back-off of a batch whose insert failed or whose answer was lost. */
export const PROPOSAL_RETRY_MIN_MS = 50;
export const PROPOSAL_RETRY_MAX_MS = 2000;
/** A jump of the database's clock against the monotonic clock that is large enough to pause expiry. */
export const DATABASE_CLOCK_JUMP_MS = 1000;
/** Stream ids reserved at a time (`reserve_ids`). */
export const STREAM_IDS_PER_RESERVATION = 1 << 20;
/** How long a node may be silent before others fence it. */
export const FAILOVER_TIMEOUT_MS_DEFAULT = 5000;
/** A node takes itself for fenced, until it has proof, this long before others may fence it. */
export const FENCE_DOUBT_MARGIN_MS = 1000;
/** Nobody is sent to a node that is not heard of for this long: two heartbeats. */
export const OWNER_SILENCE_MS = 2000;
/** Between two looks at the heartbeats of others, while there are any. */
export const HEARTBEAT_LOOK_MS = 500;
/** A fenced node that no heartbeat named for this long is the next candidate's to recover. */
export const RECOVERY_UNNAMED_MS = 2000;
/** An attempt of a recovery that failed leaves the victim to others for this long. */
export const RECOVERY_RETRY_MS = 5000;
/** A recovered registration ends no sooner than this behind its tombstone: what its owner still answers was proven before. */
export const RECOVERY_END_MS = 1500;
/** Proof that this node is not fenced is valid for this long, counted from before it was requested. */
export const ANSWER_PROOF_MS = 1000;
// Transfers and balancing (DESIGN 4).
/** Chosen by operators; 32-bit signed. */
export const NODE_ID_MIN = -(2 ** 31);
export const NODE_ID_MAX = 2 ** 31 - 1;
/** Capacity weight of a node. */
export const SLOTS_MAX = 1_000_000;
/** A transfer that has not happened by then ends, and the stream stays: clients wait at its target meanwhile. */
export const TRANSFER_TIMEOUT_MS = 30_000;
/** Commands of a kind that a transfer or a move has proposed at once. */
export const TRANSFERS_PROPOSED_MAX = 256;
/** Failovers and moves that a node remembers for operators. */
export const HISTORY_EVENTS_MAX = 20;
/** A create, delete, acquire or trim waits this long for its outcome before it is answered without. */
export const PROPOSAL_WAIT_MS = 10_000;

// Holding removal back during a backup.
export const REMOVAL_HOLD_SECONDS_MAX = 7 * 24 * 3600;

// Object stores and files.
/** Keys of one list page, and of one delete. */
export const OBJECT_LIST_LIMIT_MAX = 1000;
export const OBJECT_DELETE_KEYS_MAX = 1000;
/** Pace of the repeats of a delete that the store refused; their number has no bound. */
export const REMOVAL_RETRY_MS_MIN = 10_000;
export const REMOVAL_RETRY_MS_MAX = 10 * 60_000;

/** Between two tries of a start that cannot write. */
export const START_RETRY_MS_MIN = 100;
export const START_RETRY_MS_MAX = 2_000;

// Figures for operators.
/** Characters kept of each recent warning or error, and of a loop's last error. */
export const PROBLEM_CHARACTERS_MAX = 500;

// Edges.
export const LONG_POLL_SECONDS_DEFAULT = 25;
export const SSE_SECONDS_DEFAULT = 55;
export const SSE_HEARTBEAT_MS = 15_000;

// The admin API.
/** Items of each list of one answer: nodes, forks, producers, data objects, transfers. */
export const ADMIN_ITEMS_MAX = 100;
