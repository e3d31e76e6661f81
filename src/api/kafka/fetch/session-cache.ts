/**
 * The fetch sessions of a listener. A session belongs to one connection and ends with it, so no other client can use it, and its
 * permissions never change. A client whose session is gone or was declined sends a full request.
 */

import { KAFKA_REQUEST_PARTITIONS_MAX } from "../../../domain/limits.ts";
import type { Timer } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/errors.ts";
import { checkPartitionCount } from "../data/request-size.ts";
import type { Call, KafkaContext } from "../handler.ts";
import { ERROR_CODES } from "../wire/errors.ts";
import type { RequestBody, ResponseBody } from "../wire/frames.ts";
import { FetchSession, type SessionPartition } from "./session.ts";
import { TailWatches } from "./tail-watches.ts";

/** A watch keeps its stream open and renews its TTL, so it ends this long after the consumer's last fetch. */
export const WATCH_LINGER_MS = 5000;
/** Opening fewer partitions costs so little that every request does it. */
export const REMEMBERED_PARTITIONS_MIN = 16;
const TOPIC_NAME_LENGTH_MAX = 249;
const INT32_MAX = 2 ** 31 - 1;

const FULL = "the Kafka fetch sessions of this node are full, so further consumers cost more CPU; spread the partitions over more nodes";
const TOO_LARGE = "closed a Kafka connection that fetches too many partitions; divide them among more consumers or more nodes";

interface Entry {
  readonly session: FetchSession;
  /** The partitions that count against the limit. */
  chargedCount: number;
  /** Null while a request is in progress. */
  linger: Timer | null;
}

type Serve = (session: FetchSession, named: readonly SessionPartition[]) => Promise<ResponseBody<"Fetch">["responses"]>;

export class SessionCache {
  /** By connection number. */
  readonly #entries = new Map<number, Entry>();
  readonly #watches: TailWatches;
  #lastId = 0;

  constructor(
    private readonly context: Pick<KafkaContext, "clock" | "streams" | "notices" | "fetchStats">,
    private readonly partitionsMax: number,
  ) {
    this.#watches = new TailWatches(context.streams);
  }

  /** Applies the request to its connection's session, and calls `serve`. Epoch 0 asks for a new session, and -1 for none. */
  async use(request: RequestBody<"Fetch">, call: Call, serve: Serve): Promise<ResponseBody<"Fetch">> {
    const { sessionId, sessionEpoch } = request;
    this.#checkSize(request, call);
    const entry = this.#entries.get(call.connectionNumber) ?? this.#open(call);
    const { session } = entry;
    const notFound = { errorCode: ERROR_CODES.FETCH_SESSION_ID_NOT_FOUND, responses: [] };
    if (sessionEpoch > 0 && (sessionId === 0 || sessionId !== session.id)) return notFound;
    if (sessionEpoch > 0 && sessionEpoch !== session.nextEpoch)
      return { errorCode: ERROR_CODES.INVALID_FETCH_SESSION_EPOCH, responses: [] };
    entry.linger?.cancel();
    entry.linger = null;
    const named = session.update(request);
    const isKept = this.#entries.has(call.connectionNumber) && this.#admit(entry, request);
    try {
      if (sessionEpoch > 0 && !isKept) return notFound;
      if (sessionEpoch <= 0) session.id = sessionEpoch === 0 && isKept ? this.#nextId() : 0;
      session.nextEpoch = (sessionEpoch % INT32_MAX) + 1;
      return { sessionId: session.id, responses: await serve(session, named) };
    } finally {
      if (!isKept || !this.#entries.has(call.connectionNumber)) this.#clear(entry);
      else this.#pause(entry);
    }
  }

  #checkSize({ topics }: RequestBody<"Fetch">, { clientHost }: Call): void {
    try {
      checkPartitionCount(topics, (topic) => topic.partitions);
    } catch (error) {
      this.context.fetchStats.limitCounts.partitions += 1;
      this.context.notices.warn(TOO_LARGE, { client: clientHost, reason: messageOf(error) });
      throw error;
    }
  }

  #nextId(): number {
    this.#lastId = (this.#lastId % INT32_MAX) + 1;
    return this.#lastId;
  }

  #open({ connectionNumber, signal }: Call): Entry {
    const entry: Entry = { session: new FetchSession(this.#watches), chargedCount: 0, linger: null };
    if (signal.aborted) return entry;
    this.#entries.set(connectionNumber, entry);
    signal.addEventListener("abort", () => {
      this.#entries.delete(connectionNumber);
      if (entry.linger !== null) this.#clear(entry);
    });
    return entry;
  }

  #pause(entry: Entry): void {
    const { session } = entry;
    if (session.size < REMEMBERED_PARTITIONS_MIN) session.invalidate();
    entry.linger = this.context.clock.schedule(WATCH_LINGER_MS, () => session.invalidate());
  }

  /** Whether the session may outlast the request. The limit counts only partitions, so no name may be longer than a valid one. */
  #admit(entry: Entry, { topics }: RequestBody<"Fetch">): boolean {
    const { fetchStats, notices } = this.context;
    const { size } = entry.session;
    if (size > KAFKA_REQUEST_PARTITIONS_MAX || topics.some(({ topic }) => topic.length > TOPIC_NAME_LENGTH_MAX)) return false;
    if (fetchStats.sessionPartitionCount - entry.chargedCount + size > this.partitionsMax) {
      fetchStats.limitCounts.sessions += 1;
      notices.warn(FULL, { partitionsMax: this.partitionsMax });
      return false;
    }
    this.#charge(entry);
    return true;
  }

  #clear(entry: Entry): void {
    entry.linger?.cancel();
    entry.session.clear();
    this.#charge(entry);
  }

  #charge(entry: Entry): void {
    this.context.fetchStats.sessionPartitionCount += entry.session.size - entry.chargedCount;
    entry.chargedCount = entry.session.size;
  }
}
