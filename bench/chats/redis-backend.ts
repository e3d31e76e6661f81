/** A chat's backend that uses the package `resumable-stream` on Redis. */
import { importPeer } from "../queues/systems.ts";
import type { Backend, Events } from "./backends.ts";

interface RedisClient {
  disconnect(): void;
}

interface ResumableStreams {
  createNewResumableStream(id: string, makeStream: () => ReadableStream<string>): Promise<ReadableStream<string>>;
  resumeExistingStream(id: string): Promise<ReadableStream<string>>;
}

export async function redisBackend(port: number, clients: AsyncDisposableStack): Promise<Backend> {
  const { Redis } = await importPeer<{ Redis: new (port: number, host: string) => RedisClient }>("ioredis");
  const resumable = await importPeer<{ createResumableStreamContext(options: object): ResumableStreams }>("resumable-stream", "/generic");
  const connect = (): RedisClient => clients.adopt(new Redis(port, "127.0.0.1"), (client) => client.disconnect());
  const openBackend = () => resumable.createResumableStreamContext({ waitUntil: null, publisher: connect(), subscriber: connect() });
  const [writer, reader] = [openBackend(), openBackend()];
  const toEvents = () =>
    new TransformStream<unknown, string>({ transform: (token, out) => out.enqueue(`data: ${JSON.stringify(token)}\n\n`) });
  const toBytes = (events: ReadableStream<string>): Events => events.pipeThrough(new TextEncoderStream());
  return {
    start: (chatId, tokens) => writer.createNewResumableStream(chatId, () => tokens.pipeThrough(toEvents())).then(toBytes),
    resume: (chatId) => reader.resumeExistingStream(chatId).then(toBytes),
  };
}
