/** Creates, changes and deletes topics, on any node. Names are absolute and already authorized. Methods reject with `KafkaError`. */

import { isPicoError } from "../../../lib/errors.ts";
import { withOptions } from "../../../metadata/commands/stream-options.ts";
import { DEFAULT_CONTENT_TYPE } from "../../../wire/header-names.ts";
import { SUBSCRIPTIONS_PATH } from "../../../wire/stream-name.ts";
import type { SettingsChange, StoredSections } from "../../../wire/stream-settings.ts";
import { ElasticTopicError, isElasticTopic } from "../elastic-topics.ts";
import { type ErrorOverrides, toKafkaError } from "../error-mapping.ts";
import type { KafkaContext } from "../handler.ts";
import type { KafkaTopic } from "../partitions.ts";
import { KafkaError } from "../wire/errors.ts";
import { type TableChange, withPresentWidening } from "./table-configs.ts";

/** Admin clients retry `NOT_CONTROLLER` by themselves. */
const ADMIN_ERRORS: ErrorOverrides = { unavailable: "NOT_CONTROLLER", fenced_node: "NOT_CONTROLLER" };
/** A wait this long is for an operator, for example to upgrade a node. A client that retried would never show the reason. */
const OPERATOR_WAIT_SECONDS = 60;

export class TopicAdmin {
  constructor(private readonly context: KafkaContext) {}

  /** Throws unless a topic could be created under this name now. */
  checkFree(name: string): void {
    const { view } = this.context.metadata;
    if (view.streamByName(name)?.isDeleted === true) {
      throw new KafkaError("TOPIC_ALREADY_EXISTS", "a deleted topic keeps this name until its forks are deleted too");
    }
    // Applications ignore `TOPIC_ALREADY_EXISTS`, and their next error would have no message.
    if (isElasticTopic(view, name)) throw new ElasticTopicError();
    if (this.#exists(name)) throw alreadyExists();
    if (SUBSCRIPTIONS_PATH.test(name)) {
      throw new KafkaError("INVALID_TOPIC_EXCEPTION", "names under __ds.subscriptions are reserved for the server");
    }
  }

  /** Throws if a queue has taken the name for its jobs. Applications ignore `TOPIC_ALREADY_EXISTS`, and would go on to send events there. */
  checkNotQueue(name: string): void {
    try {
      this.context.queues.checkStreamCreation(name);
    } catch (error) {
      throw this.#convert(error, { conflict: "INVALID_TOPIC_EXCEPTION" });
    }
  }

  #exists(name: string): boolean {
    const { view } = this.context.metadata;
    return view.streamByName(name) !== null || (view.topics.byName(name)?.status ?? "deleting") !== "deleting";
  }

  /**
   * Returns the topic's id. One partition makes a plain stream. Kafka's values are arbitrary bytes, which only the default content
   * type keeps intact in every protocol. The Pico protocol still shows them as text whenever they are UTF-8.
   */
  async create(name: string, partitions: number, { retention, options = {} }: StoredSections): Promise<number> {
    const { streams, topics } = this.context;
    this.checkFree(name);
    const shared = { name, contentType: DEFAULT_CONTENT_TYPE, retention, ...withOptions({}, options) };
    try {
      if (partitions > 1) {
        const { isNew, topic } = await topics.create({ ...shared, shape: { partitions } });
        if (isNew) return topic.topicId;
      } else {
        const { isNew, info } = await streams.create({
          ...shared,
          ttlSeconds: null,
          expiresAtMs: null,
          isClosed: false,
          records: [],
          fork: null,
        });
        if (isNew) return info.streamId;
      }
    } catch (error) {
      // The stream service calls a name that another node has just taken unavailable.
      if (!isPicoError(error, "conflict") && !(isPicoError(error, "unavailable") && this.#exists(name))) throw this.#convert(error);
    }
    throw alreadyExists();
  }

  delete({ name, id, isPlainStream }: KafkaTopic): Promise<void> {
    const { topics } = this.context;
    // A topic that is being erased refuses with a conflict.
    return this.#run(isPlainStream ? topics.changeStream(id, { kind: "delete" }) : topics.delete(name), { conflict: "POLICY_VIOLATION" });
  }

  async grow({ name, id, isPlainStream }: KafkaTopic, partitions: number): Promise<void> {
    const { topics } = this.context;
    const change = { retention: {}, scaling: {}, partitions };
    const grown = isPlainStream ? topics.changeStream(id, { kind: "grow", partitions }) : topics.configure(name, change);
    await this.#run<unknown>(grown, { bad_request: "INVALID_PARTITIONS" });
  }

  async configure({ name, id, isPlainStream }: KafkaTopic, { retention, options }: SettingsChange): Promise<void> {
    const { topics } = this.context;
    const changed = await this.#run(topics.setOptions(name, { retention, options }), { conflict: "INVALID_CONFIG" });
    if (changed !== null || Object.keys(retention).length === 0) return;
    const change = { retention, scaling: {}, partitions: null };
    await this.#run<unknown>(isPlainStream ? topics.changeStream(id, { kind: "retention", retention }) : topics.configure(name, change));
  }

  /** The files come last, so that the first one has the formats and the columns. */
  async configureTable(name: string, { options, columns, files: change }: TableChange): Promise<void> {
    const { topics, files } = this.context;
    await this.#run(files.changeFormats(name, () => topics.setOptions(name, { options, retention: {} })));
    if (columns !== undefined) {
      await this.#run(files.setColumns(name, withPresentWidening(columns, files.columnsOf(name))), { conflict: "INVALID_CONFIG" });
    }
    if (Object.keys(change).length > 0) await this.#run(files.configure(name, change));
  }

  async #run<T>(change: Promise<T>, overrides?: ErrorOverrides): Promise<T> {
    try {
      return await change;
    } catch (error) {
      throw this.#convert(error, overrides);
    }
  }

  #convert(error: unknown, overrides?: ErrorOverrides): KafkaError {
    if (isPicoError(error, "unavailable") && Number(error.details.retryAfterSeconds) >= OPERATOR_WAIT_SECONDS) {
      return new KafkaError("POLICY_VIOLATION", error.message, error);
    }
    return toKafkaError(this.context, error, { ...ADMIN_ERRORS, ...overrides });
  }
}

function alreadyExists(): KafkaError {
  return new KafkaError("TOPIC_ALREADY_EXISTS", "a topic with this name already exists");
}
