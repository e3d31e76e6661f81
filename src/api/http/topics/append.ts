/** The part of `POST` to a whole topic that both protocols share. */
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import { segmentNoun, type TopicEntry } from "../../../metadata/state/topic-entries.ts";
import type { StoredPart, TopicAppendRequest } from "../../../services/topics/topic-service.ts";
import { titleCase } from "../../../wire/schema-check.ts";
import { readPartitionCount } from "../../../wire/topic-headers.ts";
import type { StreamProtocol } from "../pipeline/stream-protocol.ts";
import type { Exchange, ResponseHeaders } from "../server/exchange.ts";
import { NO_STORE } from "../server/response.ts";
import { checkWriteConditions } from "./lifecycle.ts";

export interface TopicWrite
  extends Pick<
    TopicAppendRequest,
    "records" | "producer" | "mimeType" | "isGapless" | "payloads" | "expectedPartitions" | "isCountGuessed" | "retryAgeMs" | "listsIndexes"
  > {
  /** Closes the topic after the records, of which there may then be none. */
  readonly close: boolean;
}

export interface WrittenParts {
  readonly parts: readonly StoredPart[];
  /** The response headers that both protocols send. */
  readonly head: ResponseHeaders;
}

/** Resolves with a redirect instead if the client should send the records to another node. */
export async function writeToTopic(
  protocol: StreamProtocol,
  exchange: Exchange,
  before: TopicEntry,
  write: TopicWrite,
): Promise<WrittenParts | Response> {
  const { context, names, listener, routing } = protocol;
  const { records, producer, mimeType, close, payloads, listsIndexes, isGapless = false } = write;
  const { expectedPartitions, isCountGuessed, retryAgeMs } = write;
  const { name } = before;
  checkWriteConditions(exchange.headers);
  const partitionCount = readPartitionCount(exchange.headers, names);
  const mayRedirect = routing.redirects && exchange.forwarded === null;
  const { signal } = exchange.request;
  const result =
    records.length === 0 && !isGapless
      ? null
      : await context.topics.append({
          name,
          records,
          producer,
          isGapless,
          partitionCount,
          expectedPartitions,
          isCountGuessed,
          retryAgeMs,
          listsIndexes,
          mimeType,
          payloads,
          listener,
          mayRedirect,
          signal,
        });
  if (result?.kind === "elsewhere") return routing.redirect(exchange, result);
  const parts = result?.parts ?? [];
  const topic = close ? await closeAfter(protocol, name, parts) : (result?.topic ?? before);
  const head: ResponseHeaders = { "cache-control": NO_STORE, [spelled(names.topicVersion)]: String(topic.version) };
  if (topic.scaling === null) head[spelled(names.partitions)] = String(topic.active.length);
  if (parts.length === 1) head[spelled(names[segmentNoun(topic)])] = String(parts[0]?.segmentId);
  if (close) head[spelled(names.closed)] = "true";
  if (producer !== null) {
    head[spelled(names.producerEpoch)] = String(producer.producerEpoch);
    head[spelled(names.producerSeq)] = String(parts[0]?.result.producerSeq ?? producer.seq);
  }
  return { parts, head };
}

/** Once records are stored, no error may suggest that the request did nothing. */
async function closeAfter({ context }: StreamProtocol, name: string, parts: readonly StoredPart[]): Promise<TopicEntry> {
  try {
    return await context.topics.close(name);
  } catch (error) {
    if (parts.length === 0 || !isPicoError(error)) throw error;
    throw new PicoError(
      "unknown_outcome",
      `the records are stored, but topic ${name} may not be closed; close it without records`,
      {},
      error,
    );
  }
}

const spellings = new Map<string, string>();

/** `titleCase` for the path of every append. */
function spelled(header: string): string {
  const spelling = spellings.get(header) ?? titleCase(header);
  spellings.set(header, spelling);
  return spelling;
}
