/** Sends the messages of one case to the key of its job, and finds out what becomes of each. */
import type { PicoQueue } from "../../../src/client/index.ts";
import type { HandlerEvent } from "./events.ts";
import { History, type MessageHistory } from "./history.ts";
import { type Message, messageOf } from "./program.ts";

const LOOKUP_INTERVAL_MS = 200;
/** A message that runs by itself takes about a second. */
const LOOKUPS_MAX = 300;

export class Mailbox {
  /** Messages are sent one at a time, so that their order is known. */
  #sending: Promise<void> = Promise.resolve();
  #extraCount = 0;

  /** `listen` asks for the events of a job. */
  constructor(
    private readonly queue: PicoQueue,
    private readonly key: string,
    private readonly history: History,
    private readonly listen: (ref: string, onEvent: (event: HandlerEvent) => void) => void,
  ) {}

  /** Call it once the job has been sent. */
  sendPlanned(): void {
    for (const message of this.history.case.messages ?? []) this.#send(message);
  }

  /** Returns whether a message is on its way, or has been neither taken nor run. If not, it sends one. */
  async sendUnlessOneWaits(): Promise<boolean> {
    await this.#sending;
    if (await this.#lookUpUnfinished()) return true;
    this.#send(messageOf(`extra message ${++this.#extraCount}`));
    return false;
  }

  /** Call it once the job has ended. It waits for the messages that are left to run by themselves. */
  async finish(): Promise<void> {
    await this.#sending;
    for (let lookups = 0; (await this.#lookUpUnfinished()) && lookups < LOOKUPS_MAX; lookups++) await Bun.sleep(LOOKUP_INTERVAL_MS);
  }

  #send(message: Message): void {
    this.#sending = this.#sending.then(async () => {
      await Bun.sleep(message.afterMs);
      const ref = await this.queue.send(message.program, { key: this.key, delayMs: message.delayMs });
      const ownRun = new History({ seed: this.history.case.seed, program: message.program ?? [] });
      const sent: MessageHistory = { ...message, ref, acceptedAtMs: Date.now(), ownRun };
      this.history.messages.push(sent);
      this.listen(ref, (event) => ownRun.events.push(event));
    });
  }

  /** Returns whether any message is unfinished. */
  async #lookUpUnfinished(): Promise<boolean> {
    const isUnfinished = ({ status }: MessageHistory) => status?.state !== "done";
    for (const message of this.history.messages.filter(isUnfinished)) {
      message.status = await this.queue.job(message.ref).describe();
      message.notTaken = message.status.notTaken ?? message.notTaken;
    }
    return this.history.messages.some(isUnfinished);
  }
}
