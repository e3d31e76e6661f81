/** The backends of a chat. Each takes a model's tokens as a web stream, and gives its reader a web stream of server-sent events. */
import type { PicoClient } from "../../src/client/index.ts";
import { countMarks, type OpenAnswer, TOKEN } from "./answer-load.ts";

export type Events = ReadableStream<Uint8Array> | null;

export interface Backend {
  start(chatId: string, tokens: ReadableStream<unknown>): Promise<Events>;
  /** Uses other connections than `start`, as another process would. */
  resume(chatId: string): Promise<Events>;
}

export const RESUMED_EVERY = 10;
const CHAT_OPTIONS = { continues: { id: "question", role: "user", parts: [] } };

let chatCount = 0;

/** A model whose tokens the benchmark produces. */
function openModel(): { readonly tokens: ReadableStream<unknown>; readonly produce: () => void; readonly end: () => void } {
  let controller: ReadableStreamDefaultController<unknown>;
  const tokens = new ReadableStream<unknown>({
    start(given) {
      controller = given;
    },
  });
  return { tokens, produce: () => controller.enqueue(TOKEN), end: () => controller.close() };
}

async function readAll(events: Events, onTokens: (count: number) => void): Promise<void> {
  if (events === null) throw new Error("the backend has not found the answer");
  const reader = events.getReader();
  for (let next = await reader.read(); !next.done; next = await reader.read()) onTokens(countMarks(next.value));
}

/** With `resumedEvery`, one reader in that many leaves its first response and resumes the answer, as after a reload. */
export function answersOf(backend: Backend, resumedEvery: number | null): OpenAnswer {
  return async (index, onTokens) => {
    const chatId = String(chatCount++);
    const { tokens, produce, end } = openModel();
    let events = await backend.start(chatId, tokens);
    if (resumedEvery !== null && index % resumedEvery === 0) {
      await events?.cancel();
      events = await backend.resume(chatId);
    }
    const reading = readAll(events, onTokens);
    return { produce, close: () => Promise.all([end(), reading]) };
  };
}

export function relayBackend(connect: () => PicoClient): Backend {
  const writer = connect();
  const reader = connect();
  return {
    start: async (chatId, tokens) => (await writer.relay(streamOf(chatId)).start(() => tokens, CHAT_OPTIONS)).body,
    resume: async (chatId) => (await reader.relay(streamOf(chatId)).resume()).body,
  };
}

/** A stream belongs to the node that creates it. So each is first created at one of `nodes` in turn, as behind a load balancer. */
export function spreadOver(nodes: readonly PicoClient[], backend: Backend): Backend {
  return {
    ...backend,
    async start(chatId, tokens) {
      await nodes[Number(chatId) % nodes.length]?.stream(streamOf(chatId)).create({ contentType: "application/json", ttlSeconds: 86_400 });
      return backend.start(chatId, tokens);
    },
  };
}

/** Several processes may use one node. */
function streamOf(chatId: string): string {
  return `/chats/${process.pid}/${chatId}`;
}
