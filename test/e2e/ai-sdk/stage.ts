/** One chat of the guide's application: its database, its tools, its pages, and the network between the pages and the routes. */
import { spyOn } from "bun:test";
import { Backend } from "../../client/relay/stage.ts";
import { eventually } from "../../support/eventually.ts";
import type { MemoryNode } from "../../support/memory-node.ts";
import { ScriptedModel } from "./model.ts";

export class ChatStage {
  readonly id = crypto.randomUUID();
  readonly model = new ScriptedModel();
  readonly backend: Backend;
  /** The tool `search` ignores its signal, and ends with this. */
  readonly search = Promise.withResolvers<string>();
  saved = [];
  /** A save waits for the promise that is here when it begins. */
  saveDelay: Promise<unknown> = Promise.resolve();
  paymentDelay: Promise<unknown> = Promise.resolve();
  /** Requests still arrive while this is true. */
  losesResponses = false;
  losesRequests = false;
  startCount = 0;
  pendingSaveCount = 0;
  pageToolCount = 0;
  paymentCount = 0;
  #sent = [];
  readonly #connections: TransformStreamDefaultController[] = [];
  readonly #fetchSpy;

  constructor(
    node: MemoryNode,
    private readonly project,
    /** Where the backend gets the messages before the last. With `page`, it saves whatever the page has lost. */
    readonly history: "page" | "database",
  ) {
    this.backend = new Backend(node);
    const inputSchema = project.ai.jsonSchema({ type: "object" });
    const tools = {
      locate: { inputSchema },
      search: { inputSchema, execute: () => this.search.promise },
      pay: { inputSchema, needsApproval: true, execute: () => this.#pay() },
    };
    const loadChat = () => structuredClone(history === "page" ? this.#sent : this.saved);
    project.use({ loadChat, model: this.model, pico: this.backend.client, tools, saveChat: (_id, messages) => this.#save(messages) });
    const realFetch = fetch;
    this.#fetchSpy = spyOn(globalThis, "fetch").mockImplementation((url, init) =>
      String(url).startsWith("/api/chat") ? this.#serve(String(url), init) : realFetch(url, init),
    );
  }

  get stream() {
    return this.backend.client.stream(`/chats/${this.id}/answer`);
  }

  /** Returns the SDK's `Chat` of a page that has just loaded the saved messages. */
  open() {
    const { ai, page } = this.project;
    const chat = page.createChat(this.id, structuredClone(this.saved), {
      sendAutomaticallyWhen: (state) =>
        ai.lastAssistantMessageIsCompleteWithToolCalls(state) || ai.lastAssistantMessageIsCompleteWithApprovalResponses?.(state) === true,
      onToolCall: ({ toolCall: { toolName: tool, toolCallId } }) => {
        if (tool === "locate") void chat.addToolResult({ tool, toolCallId, output: `city ${++this.pageToolCount}` });
      },
    });
    return chat;
  }

  stop(chat): Promise<void> {
    return this.project.page.stop(chat);
  }

  cutConnections(): void {
    for (const connection of this.#connections.splice(0)) connection.error(new TypeError("network error"));
  }

  /** Waits for the end of the run, and sets the backend's clock to this long after it. */
  async afterEnd(ms: number): Promise<void> {
    const endedAtMs = await this.lastRecordIs('"done"');
    this.backend.clock.stepWall(endedAtMs + ms - this.backend.clock.nowMs());
  }

  /** Waits until the stream's last record has this body, and returns its time. */
  async lastRecordIs(body: string): Promise<number> {
    let timestampMs = 0;
    await eventually(async () => {
      const [last] = (await this.stream.read({ from: { last: 1 } })).records;
      timestampMs = last.timestampMs;
      return last.text() === body;
    });
    return timestampMs;
  }

  [Symbol.dispose](): void {
    this.#fetchSpy.mockRestore();
  }

  async #pay(): Promise<string> {
    const payment = `payment ${++this.paymentCount}`;
    await this.paymentDelay;
    return payment;
  }

  async #save(messages): Promise<void> {
    const text = JSON.stringify(messages);
    this.pendingSaveCount += 1;
    await this.saveDelay;
    this.pendingSaveCount -= 1;
    this.saved = JSON.parse(text);
  }

  async #serve(path: string, init?: RequestInit): Promise<Response> {
    if (this.losesRequests) throw new TypeError("Failed to fetch");
    const { startAnswer, resumeAnswer, stopAnswer } = this.project.routes;
    const route = { chat: startAnswer, stream: resumeAnswer, stop: stopAnswer }[path.split("/").at(-1)];
    if (route === startAnswer) {
      this.startCount += 1;
      this.#sent = JSON.parse(init.body).messages;
    }
    const response = await route(new Request(`http://127.0.0.1${path}`, init), this.id);
    if (this.losesResponses) throw new TypeError("Failed to fetch");
    const connection = new TransformStream({ start: (controller) => void this.#connections.push(controller) });
    return new Response(response.body?.pipeThrough(connection), response);
  }
}

/** Returns a line for each message. */
export function linesOf(messages): string[] {
  return messages.map(({ parts }) => parts.flatMap(describePart).join(" | "));
}

function describePart({ type, text, state, output, errorText, approval }): string[] {
  if (type === "step-start") return [];
  if (type === "text") return [text];
  const decision = approval?.approved === undefined ? "" : ` (${approval.approved ? "approved" : approval.reason})`;
  return [`${type}: ${output ?? errorText ?? state}${decision}`];
}

export function shows(chat, text: string): Promise<unknown> {
  return eventually(() => chat.error !== undefined || linesOf(chat.messages).join().includes(text));
}
