/**
 * The chaos test's conversations: their handler, their senders, and the operator who recovers them. Each key's messages are numbered. The
 * jobs of a fragile key die now and then, and are redriven or rerun.
 */
import { PermanentError, type PicoClient, type PicoQueue, type QueueMessage } from "../../../../src/client/index.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";

export const CHAT_QUEUE = "chats";
const KEYS = ["steady 1", "steady 2", "steady 3", "fragile 1", "fragile 2", "fragile 3"];
const TURNS_MAX = 12;
const WAIT_MS = 400;
/** Only a message can end this wait within a run. */
const REPLY_WAIT_MS = 86_400_000;
/** About half of the longer pauses let a wait time out, and the others find the job asleep. */
const SEND_PAUSES_MS = [0, 0, 20, 20, 100, 300, 600];
const RECOVERY_PAUSE_MS = 300;
const DEATH_CHANCE = 0.08;

export interface ChatMessage {
  readonly key: string;
  readonly number: number;
  readonly expectsReply: boolean;
}

/** What a delivery has got in one turn. Turn 0 has the job's own message, whose number is also `job`. */
export interface ChatEvent {
  readonly key: string;
  readonly job: number;
  readonly turn: number;
  readonly number: number;
}

export function isFragile(key: string): boolean {
  return key.startsWith("fragile");
}

export async function runChat(job: QueueMessage<ChatMessage>, record: (event: ChatEvent) => void): Promise<void> {
  const first = job.json();
  let message: ChatMessage | undefined = first;
  for (let turn = 0; message !== undefined; turn++) {
    record({ key: message.key, job: first.number, turn, number: message.number });
    await job.step(`reply ${turn}`, async () => {
      await Bun.sleep(20 * Math.random());
      if (isFragile(first.key) && Math.random() < DEATH_CHANCE) throw new PermanentError("fragile");
    });
    if (turn === TURNS_MAX) return;
    message = await job.next<ChatMessage>(`message ${turn}`, message.expectsReply ? REPLY_WAIT_MS : WAIT_MS);
  }
}

export class Chats {
  /** By key, the number of messages whose sends have been acknowledged. */
  readonly sentCounts = new Map<string, number>();
  recoveryCount = 0;
  readonly #queues: readonly PicoQueue<ChatMessage>[];
  readonly #queue: PicoQueue<ChatMessage>;

  /** Each client uses another node. */
  constructor(
    clients: readonly [PicoClient, ...PicoClient[]],
    private readonly seed: number,
  ) {
    this.#queues = clients.map((client) => client.queue(CHAT_QUEUE));
    this.#queue = clients[0].queue(CHAT_QUEUE);
  }

  async create(): Promise<void> {
    await this.#queue.create({ ordered: true, leaseMs: 2000, attemptsMax: null, backoffMs: 20, backoffMaxMs: 200 });
  }

  /** Resolves once every conversation has ended. */
  async run(stopping: AbortSignal): Promise<void> {
    let isSending = true;
    const sending = Promise.all(KEYS.map((key, at) => this.#send(key, at, stopping))).finally(() => {
      isSending = false;
    });
    await Promise.all([sending, this.#recoverWhile(() => isSending)]);
  }

  async #send(key: string, at: number, stopping: AbortSignal): Promise<void> {
    const random = new SeededRandom(this.seed + at);
    for (let number = 0, expectsReply = false; expectsReply || !stopping.aborted; number++) {
      // A redriven job goes to the end of its key, where the reply may already have passed.
      expectsReply = !isFragile(key) && !stopping.aborted && random.below(3) === 0;
      await random.pick(this.#queues).send({ key, number, expectsReply }, { key });
      this.sentCounts.set(key, number + 1);
      await Bun.sleep(random.pick(SEND_PAUSES_MS));
    }
  }

  async #recoverWhile(isSending: () => boolean): Promise<void> {
    for (; ; await Bun.sleep(RECOVERY_PAUSE_MS)) {
      const wasSending = isSending();
      const { ready, leased, delayed, dead } = await this.#queue.describe();
      if (!wasSending && ready + leased + delayed + dead === 0) return;
      for (const { ref } of await Array.fromAsync(this.#queue.deadLetters())) {
        const job = this.#queue.job(ref);
        await (this.recoveryCount++ % 2 === 0 ? job.retry() : job.rerun());
      }
    }
  }
}
