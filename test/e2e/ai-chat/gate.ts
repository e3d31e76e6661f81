/** Lets a test hold the mock model before a word, or in its tool. The other side is `gated-pauses.ts`. */
import { eventually } from "../../support/eventually.ts";
import { WAIT_MS_MAX } from "./chat-tab.ts";

export const TOOL = "(tool)";

export class Gate implements AsyncDisposable {
  /** Each word or tool call that the mock has got to, in order. */
  readonly reached: string[] = [];
  readonly #server = Bun.serve({ hostname: "127.0.0.1", port: 0, idleTimeout: 0, fetch: (request) => this.#pass(request) });
  #heldPoint: string | null = null;
  #opening = Promise.withResolvers<void>();
  #heldRequests: Request[] = [];

  get url(): string {
    return this.#server.url.href;
  }

  /** Lets the mock go on, up to this word or `TOOL`. */
  holdAt(point: string): void {
    this.open();
    this.#heldPoint = point;
  }

  open(): void {
    this.#heldPoint = null;
    this.#heldRequests = [];
    this.#opening.resolve();
    this.#opening = Promise.withResolvers();
  }

  waitUntilHeld(): Promise<void> {
    return eventually(`the mock is held at ${this.#heldPoint}`, async () => this.#heldRequests.length > 0, WAIT_MS_MAX);
  }

  async waitUntilAborted(): Promise<void> {
    await this.waitUntilHeld();
    await eventually("the mock's signal aborts", async () => this.#heldRequests.every(({ signal }) => signal.aborted), WAIT_MS_MAX);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.open();
    await this.#server.stop(true);
  }

  async #pass(request: Request): Promise<Response> {
    const point = new URL(request.url).searchParams.get("point") ?? "";
    this.reached.push(point);
    if (point === this.#heldPoint) {
      this.#heldRequests.push(request);
      await this.#opening.promise;
    }
    return new Response(null, { status: 204 });
  }
}
