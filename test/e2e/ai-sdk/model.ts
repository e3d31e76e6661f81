/** A model whose turns the test writes. It has version 2 of the providers' interface, which all versions of the SDK accept. */
import { eventually } from "../../support/eventually.ts";

export class ScriptedModel {
  readonly specificationVersion = "v2";
  readonly provider = "scripted";
  readonly modelId = "scripted";
  readonly supportedUrls = {};
  readonly turns: Turn[] = [];
  #takenCount = 0;

  async doStream({ prompt, abortSignal }) {
    const turn = new Turn(JSON.stringify(prompt), abortSignal);
    this.turns.push(turn);
    return { stream: turn.stream };
  }

  /** Waits until the model is called again. */
  async next(): Promise<Turn> {
    await eventually(() => this.turns.length > this.#takenCount);
    return this.turns[this.#takenCount++];
  }
}

class Turn {
  #controller!: ReadableStreamDefaultController;
  #hasText = false;
  readonly stream = new ReadableStream({
    start: (controller) => {
      this.#controller = controller;
    },
  });

  constructor(
    readonly prompt: string,
    readonly signal: AbortSignal,
  ) {
    signal.addEventListener("abort", () => this.#controller.error(signal.reason));
  }

  says(delta: string): this {
    if (!this.#hasText) this.#controller.enqueue({ type: "text-start", id: "text" });
    this.#hasText = true;
    this.#controller.enqueue({ type: "text-delta", id: "text", delta });
    return this;
  }

  calls(toolName: string): void {
    this.#controller.enqueue({ type: "tool-call", toolCallId: crypto.randomUUID(), toolName, input: "{}" });
    this.ends("tool-calls");
  }

  ends(finishReason = "stop"): void {
    if (this.#hasText) this.#controller.enqueue({ type: "text-end", id: "text" });
    this.#controller.enqueue({ type: "finish", finishReason, usage: { inputTokens: 1, outputTokens: 1, totalTokens: 2 } });
    this.#controller.close();
  }
}
