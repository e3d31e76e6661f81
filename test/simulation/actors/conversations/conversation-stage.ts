/** What the clients of the queue of conversations share. A request that has failed returns null. */
import { utf8Encoder } from "../../../../src/lib/bytes.ts";
import type { JobService } from "../../../../src/services/queues/definitions/queue-service.ts";
import { formatRef, refPrefixOf } from "../../../../src/wire/jobs.ts";
import type { ConversationChecker, Message } from "../../checkers/conversation-checker.ts";
import type { QueueOperation, QueueRequests } from "../../clients/queue-requests.ts";
import { QUEUE_SOURCE, type QueueOptions, settingsOf } from "../../scenario/queue-options.ts";
import type { TopicScenarioDeps } from "../../scenario/topic-scenario.ts";

export const CHAT_QUEUE = "chats";
export const CHAT_KEYS = ["plain a", "plain b", "mixed a", "mixed b"] as const;
const CHAT_SOURCE = `${QUEUE_SOURCE}-chats`;

export class ConversationStage {
  /** The references of the jobs that workers have rejected, and that the operator has not looked at yet. */
  readonly rejected: string[] = [];
  isCreated = false;

  constructor(
    readonly deps: TopicScenarioDeps,
    readonly options: QueueOptions,
    private readonly client: Pick<QueueRequests, "ask">,
    readonly checker: ConversationChecker,
  ) {}

  async ask<T>(detail: string, operate: QueueOperation<T>): Promise<T | null> {
    const response = await this.client.ask("chat", ` ${detail}`, operate);
    return response.kind === "value" ? response.value : null;
  }

  askJobs<T>(detail: string, operate: (jobs: JobService) => Promise<T>): Promise<T | null> {
    return this.ask(detail, (queues) => operate(queues.jobs(CHAT_QUEUE)));
  }

  /** No job dies of its attempts, so only those that a worker rejects leave their place in a key. */
  async create(): Promise<void> {
    const { shape } = this.options;
    const settings = { ...settingsOf(this.options, CHAT_SOURCE), ordered: true, keyConcurrencyMax: null, attemptsMax: null };
    const created = await this.ask("create", async (queues, _signal, { topics }) => {
      if (shape !== null) await topics.create({ name: CHAT_SOURCE, contentType: "application/json", retention: undefined, shape });
      await queues.create(CHAT_QUEUE, settings);
    });
    this.isCreated ||= created !== null;
  }

  /** A send is never repeated, so that each message is one job. */
  async send(message: Message, delayMs: number | null = null): Promise<void> {
    const { label, key, kind } = message;
    const body = kind === "text" ? label : JSON.stringify({ label });
    const record = { key: utf8Encoder.encode(key), body: utf8Encoder.encode(body) };
    const sent = await this.ask(`send ${label}`, (queues) =>
      queues.send(CHAT_QUEUE, [{ ...record, headers: queues.messageHeaders(delayMs, null) }]),
    );
    if (sent === null) return;
    const ref = formatRef(refPrefixOf(CHAT_QUEUE), { segmentId: 0, ...sent });
    message.acknowledged = { atMs: this.deps.stage.world.nowMs, ref, timestampMs: sent.timestampMs };
  }
}
