/** The operations on a whole topic that both listeners serve: everything except appends and reads. */

import { utf8Encoder } from "../../lib/bytes.ts";
import type { ProtocolHeaders } from "../../wire/header-names.ts";
import { checkCreateOptions, checkMembers } from "../core/arguments/create-options.ts";
import { rejectDataInOptions } from "../core/arguments/input.ts";
import { acceptSignals } from "../core/arguments/signal-arguments.ts";
import { isStreamError, malformed, readOutcome, StreamError } from "../core/errors/stream-error.ts";
import type { CallOptions } from "../core/options.ts";
import type { FilesCreateOptions, FilesStatus } from "../core/stream/files.ts";
import type { Retention } from "../core/stream/stream-handle.ts";
import type { Compaction, Protection, RecordFormats } from "../core/stream/stream-options.ts";
import { pathOf, withQuery } from "../core/stream/stream-path.ts";
import { deleteStream } from "../http/delete-stream.ts";
import { checkFilesApplied, flushFiles } from "../http/files-requests.ts";
import { readFlag, readNumber, requireText } from "../http/headers.ts";
import { requestRoute } from "../http/missing-route.ts";
import { checkSettingsApplied, getSettings, patchSettings, readSettingHeaders, settingHeaders } from "../http/stream-settings.ts";
import type { HttpRequest, HttpResponse, Transport } from "../http/transport.ts";
import { WaitingAppends } from "../producer/waiting-appends.ts";
import { readLayout, type TopicLayout } from "./layout.ts";
import { shapeOf, type TopicSettings, type TopicSettingsChanges, type TopicShape, toTopicSettings } from "./settings.ts";

/** Give either `partitions` or `segments`. */
export interface TopicCreateOptions extends CallOptions, FilesCreateOptions, Partial<RecordFormats>, Protection {
  /** Creates a partitioned topic with 2 to 1,024 partitions, or a plain stream for 1. */
  readonly partitions?: number;
  /** Creates an elastic topic that splits and merges within these bounds, 1 to 256. A number sets both. */
  readonly segments?: number | { readonly min: number; readonly max: number };
  /** @default "application/octet-stream" */
  readonly contentType?: string;
  /** Trims records that are older than this many milliseconds. @default no limit */
  readonly retentionMs?: number;
  /** Trims all but the newest records that hold this many bytes, in each segment. @default no limit */
  readonly retentionBytes?: number;
  /** Keeps only the latest record of each key. Every record then needs a key. @default false */
  readonly compact?: boolean;
}

/** A topic's kind, size and main settings, as `PicoTopic.head` returns them. */
export interface TopicState extends TopicShape, Retention, Compaction, RecordFormats, Protection {
  readonly contentType: string;
  /** True if the topic accepts no more appends. Its records stay readable. */
  readonly isClosed: boolean;
  /** The version of the layout, or null for a plain stream. */
  readonly version: number | null;
}

/** The state of a topic after `PicoTopic.create`, and whether that call created it. */
export interface TopicCreateResult extends TopicState {
  /** False if the topic already existed with the same settings. */
  readonly isNew: boolean;
}

/** The options of `PicoTopic.describe`. */
export interface TopicDescribeOptions extends CallOptions {
  /** Leaves out the sealed segments. @default false */
  readonly activeOnly?: boolean;
}

export class TopicHandle {
  static {
    acceptSignals(TopicHandle, {
      create: 0,
      head: 0,
      describe: 0,
      split: 1,
      merge: 2,
      settings: 0,
      updateSettings: 1,
      flushFiles: 0,
      close: 0,
      delete: 0,
    });
  }

  readonly #appends: WaitingAppends<HttpResponse>;
  readonly #transport: Transport;
  readonly #names: ProtocolHeaders;
  readonly #path: string;

  constructor(
    transport: Transport,
    names: ProtocolHeaders,
    /** The topic's name, with a leading slash and without percent-encoding. */
    readonly name: string,
    appends: WaitingAppends<HttpResponse> = new WaitingAppends(transport),
  ) {
    this.#transport = transport;
    this.#appends = appends;
    this.#names = names;
    this.#path = pathOf(name);
  }

  /**
   * Creates the topic. Also succeeds if it already exists with the same settings.
   *
   * Errors: `conflict` if it exists with other settings; `bad_request` for invalid options; `unsupported` if the server is too old.
   */
  async create(options: TopicCreateOptions): Promise<TopicCreateResult> {
    rejectDataInOptions(options, ["body", "records"], "a topic starts empty, so append after the create");
    checkCreateOptions("topic", options);
    const { partitions, segments, signal } = options;
    if (typeof segments === "object") checkMembers("segments", segments, ["min", "max"]);
    if ((partitions === undefined) === (segments === undefined)) {
      throw new StreamError("bad_request", "a topic needs either partitions or segments, such as { segments: { min: 1, max: 64 } }");
    }
    const headers = {
      "content-type": options.contentType ?? "application/octet-stream",
      [this.#names.partitions]: partitions?.toString(),
      [this.#names.segments]: typeof segments === "object" ? `${segments.min}..${segments.max}` : segments?.toString(),
      ...settingHeaders(this.#names, options),
    };
    const response = await this.#transport.request({ method: "PUT", path: this.#path, headers, isRepeatable: true, signal });
    const state = readOutcome(() => readState(this.#names, response.headers));
    if (state.kind === "stream" && partitions !== 1) {
      throw new StreamError("unsupported", `the server does not support topics, so ${this.name} exists as a stream; upgrade the server`);
    }
    checkSettingsApplied(this.name, options, state);
    await checkFilesApplied(this.#transport, { name: this.name, path: this.#path }, options);
    return { isNew: response.status === 201, ...state };
  }

  /** Returns the topic's kind, size, content type and retention. */
  async head({ signal }: CallOptions = {}): Promise<TopicState> {
    const { headers } = await this.#transport.request({ method: "HEAD", path: this.#path, isRepeatable: true, signal });
    return readState(this.#names, headers);
  }

  /**
   * Returns the segments with their key ranges, owners and load, and the latest decisions to split or merge.
   *
   * Errors: `unsupported` if the server is too old.
   */
  describe({ activeOnly = false, signal }: TopicDescribeOptions = {}): Promise<TopicLayout> {
    return this.#requestLayout({ method: "GET", path: layoutPath(this.#path, activeOnly), isRepeatable: true, signal });
  }

  /**
   * Splits an active segment of an elastic topic in two, and returns the new layout.
   *
   * Errors: `not_found` for an unknown segment; `conflict` if it is sealed or the topic has its maximum of segments; `bad_request`
   * if the topic is not elastic.
   */
  split(segment: number, options: CallOptions = {}): Promise<TopicLayout> {
    return this.#reshape({ split: segment }, [segment], options);
  }

  /**
   * Merges two active segments whose key ranges are adjacent, and returns the new layout.
   *
   * Errors: as for `split`, with the minimum of segments; `bad_request` if the ranges are not adjacent.
   */
  merge(first: number, second: number, options: CallOptions = {}): Promise<TopicLayout> {
    return this.#reshape({ merge: [first, second] }, [first, second], options);
  }

  /** Returns the topic's size, retention and policy. */
  async settings({ signal }: CallOptions = {}): Promise<TopicSettings> {
    return toTopicSettings(await getSettings(this.#transport, this.#path, signal));
  }

  /**
   * Changes the given settings, keeps the others, and returns them all.
   *
   * Errors: `bad_request` for an invalid value, fewer partitions, or a setting that this kind of topic does not have.
   */
  async updateSettings(changes: TopicSettingsChanges, { signal }: CallOptions = {}): Promise<TopicSettings> {
    return toTopicSettings(await patchSettings(this.#transport, this.#path, changes, signal));
  }

  /**
   * Resolves once every acknowledged record is in a file.
   *
   * Errors: `conflict` if files are off; `unavailable` if the export is failing or still behind when the retry limits are reached.
   */
  flushFiles({ signal }: CallOptions = {}): Promise<FilesStatus> {
    return flushFiles(this.#transport, this.#path, signal);
  }

  /** Closes every segment permanently; the records stay readable. Closing the topic again succeeds. */
  async close({ signal }: CallOptions = {}): Promise<void> {
    const headers = { [this.#names.closed]: "true" };
    const request = { method: "POST", path: this.#path, headers, isRepeatable: true, signal } as const;
    await this.#appends.send({ ...request, kind: "close" }, () => this.#transport.attempt(request));
  }

  /** Deletes the topic. Returns false if it did not exist, and true if it is missing after an attempt whose response was lost. */
  delete(options: CallOptions = {}): Promise<boolean> {
    return deleteStream(this.#transport, this.#path, options);
  }

  /** A retry is harmless, because a segment is sealed only once and its id is never reused. */
  async #reshape(order: object, parents: readonly number[], { signal }: CallOptions): Promise<TopicLayout> {
    const path = layoutPath(this.#path, false);
    const headers = { "content-type": "application/json" };
    const body = utf8Encoder.encode(JSON.stringify(order));
    try {
      return await this.#requestLayout({ method: "POST", path, headers, body, isRepeatable: true, signal });
    } catch (error) {
      if (!isStreamError(error, "conflict") || !error.isOutcomeUnknown) throw error;
      // An attempt whose response was lost may have sealed the parents.
      const layout = await this.#requestLayout({ method: "GET", path, isRepeatable: true, signal }).catch((failure: unknown) => {
        throw this.#transport.afterEffect(failure, signal);
      });
      const isChild = (ids: readonly number[]) => ids.length === parents.length && parents.every((id) => ids.includes(id));
      if (layout.segments.some((segment) => isChild(segment.parents))) return layout;
      throw error;
    }
  }

  #requestLayout(request: HttpRequest): Promise<TopicLayout> {
    const { method, signal } = request;
    const send = () => this.#transport.repeat(() => this.#transport.exchange(request, ({ body }) => readLayout(body)), signal);
    return method === "GET" ? requestRoute(this.#transport, { path: this.#path, feature: "topics", signal }, send) : send();
  }
}

export function layoutPath(topicPath: string, activeOnly: boolean): string {
  return withQuery(`/_sys/topics${topicPath}`, { state: activeOnly ? "active" : undefined });
}

function readState(names: ProtocolHeaders, headers: Headers): TopicState {
  const version = readNumber(headers, names.topicVersion);
  // Throws if the listener speaks another protocol.
  if (version === null) requireText(headers, "nextSeq" in names ? names.nextSeq : names.nextOffset);
  return {
    ...(version === null ? shapeOf(1, null, null) : readShape(names, headers)),
    contentType: headers.get("content-type") ?? "application/octet-stream",
    isClosed: readFlag(headers, names.closed),
    version,
    ...readSettingHeaders(names, headers),
  };
}

function readShape(names: ProtocolHeaders, headers: Headers): TopicShape {
  const partitions = readNumber(headers, names.partitions);
  if (partitions !== null) return shapeOf(partitions, null, null);
  const [, min, max = min] = /^(\d+)(?:\.\.(\d+))?$/.exec(headers.get(names.segments) ?? "") ?? [];
  if (min === undefined) throw malformed(`the response has neither ${names.partitions} nor a valid ${names.segments} header`);
  return shapeOf(null, Number(min), Number(max));
}
