/** The runner's side of `protocol.ts`: the process of one client, and the members in it. */
import { spawn } from "node:child_process";
import { EventEmitter, on } from "node:events";
import { createInterface } from "node:readline";
import type { Command, Delivery, Ending, MemberEvent, Start, Step } from "./protocol.ts";

export class ClientProcess implements Disposable {
  readonly #child;
  readonly #events = new EventEmitter().setMaxListeners(0);
  #lastId = 0;

  constructor(
    readonly name: string,
    [file = "", ...words]: readonly string[],
  ) {
    this.#child = spawn(file, words, { stdio: ["pipe", "pipe", "inherit"] });
    createInterface(this.#child.stdout).on("line", (line) => {
      const { id, ...event } = JSON.parse(line);
      this.#events.emit(String(id), event);
    });
  }

  start(start: Start): RemoteMember {
    const id = ++this.#lastId;
    const send = (command: Command) => this.#child.stdin.write(`${JSON.stringify(command)}\n`);
    const member = new RemoteMember(on(this.#events, String(id)), (command) => send({ id, ...command }));
    send({ id, start });
    return member;
  }

  [Symbol.dispose](): void {
    this.#child.kill("SIGKILL");
  }
}

export class RemoteMember {
  readonly #events: AsyncIterator<MemberEvent[]>;
  readonly #send: (command: Step | { readonly stop: true }) => void;
  /** The loop's body has a record or a batch, and waits for a step. */
  #isInBody = false;

  constructor(events: AsyncIterator<MemberEvent[]>, send: (command: Step | { readonly stop: true }) => void) {
    this.#events = events;
    this.#send = send;
  }

  /** Finishes the current record or batch, and returns the next, which the loop's body then holds. */
  async next(): Promise<Delivery> {
    const event = await this.#advance();
    if (event.kind === "delivery") return event;
    throw new Error(`expected a delivery, but got ${JSON.stringify(event)}`);
  }

  /** Finishes all that the loop gets until it ends, and adds the values to `values` as they come. */
  async run(values: number[] = []): Promise<Ending & { readonly values: number[] }> {
    for (;;) {
      const event = await this.#advance();
      if (event.kind === "ending") return { ...event, values };
      if (event.kind === "delivery") values.push(...event.values);
    }
  }

  /** Leaves the loop from its body. */
  exit(step: "break" | "throw"): Promise<Ending> {
    this.#isInBody = false;
    this.#send({ step });
    return this.run();
  }

  /** Asks the member to stop, as a program does at a shutdown. */
  stop(): void {
    this.#send({ stop: true });
  }

  /** Returns `ok`, or the code of the error. */
  commit(upTo?: number): Promise<string> {
    return this.#request({ step: "commit", ...(upTo !== undefined && { upTo }) });
  }

  async hasLostUnit(): Promise<boolean> {
    return (await this.#request({ step: "check" })) === "lost";
  }

  async #request(step: Step): Promise<string> {
    this.#send(step);
    const event = await this.#nextEvent();
    if (event.kind === "reply") return event.result;
    throw new Error(`expected a reply, but got ${JSON.stringify(event)}`);
  }

  async #advance(): Promise<MemberEvent> {
    if (this.#isInBody) this.#send({ step: "finish" });
    const event = await this.#nextEvent();
    this.#isInBody = event.kind === "delivery";
    return event;
  }

  async #nextEvent(): Promise<MemberEvent> {
    const { value } = await this.#events.next();
    return value[0];
  }
}
