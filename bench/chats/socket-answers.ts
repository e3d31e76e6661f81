/**
 * Answers over the Durable Streams protocol, on raw sockets, so that the load takes little of the machine.
 *
 * A writer has one append in flight. Tokens that fall due meanwhile share its next one, as they do in a real producer.
 */
import type { Socket } from "bun";
import { RawKafkaClient } from "../../test/api/kafka/support/raw-client.ts";
import { createStream } from "../lib/stream-client.ts";
import { countMarks, type OpenAnswer, TOKEN } from "./answer-load.ts";

export const READERS = ["sse", "long-poll", "kafka"] as const;
export type ReaderKind = (typeof READERS)[number];

export interface AnswerServer {
  readonly url: string;
  readonly kafkaPort: number;
}

const TOKEN_TEXT = JSON.stringify(TOKEN);
const NEXT_OFFSET = /\r\nstream-next-offset: (\S+)/i;
const CURSOR = /\r\nstream-cursor: (\S+)/i;

let streamCount = 0;

export function socketAnswers(server: AnswerServer, readerKind: ReaderKind): OpenAnswer {
  return async (_index, onTokens) => {
    const path = `/chat-${streamCount++}`;
    await createStream({ url: server.url, protocol: "durableStreams" }, path, "application/json");
    const stopReading = await { sse: followEvents, "long-poll": followPolls, kafka: followFetches }[readerKind](server, path, onTokens);
    const { produce, socket } = await openWriter(server, path);
    return {
      produce,
      close() {
        stopReading();
        socket.terminate();
      },
    };
  };
}

function connect({ url }: AnswerServer, onData: (chunk: Buffer, socket: Socket) => void): Promise<Socket> {
  const { hostname, port } = new URL(url);
  return Bun.connect({ hostname, port: Number(port), socket: { data: (socket, chunk) => onData(chunk, socket) } });
}

function requestHead(line: string): string {
  return `${line} HTTP/1.1\r\nHost: 127.0.0.1\r\n`;
}

async function openWriter(server: AnswerServer, path: string): Promise<{ readonly produce: () => void; readonly socket: Socket }> {
  const head = `${requestHead(`POST ${path}`)}Content-Type: application/json\r\n`;
  const appendOf = (body: string): Buffer => Buffer.from(`${head}Content-Length: ${body.length}\r\n\r\n${body}`);
  const singleAppend = appendOf(TOKEN_TEXT);
  let dueCount = 0;
  let isInFlight = false;
  const send = (): void => {
    isInFlight = dueCount > 0;
    if (isInFlight) socket.write(dueCount === 1 ? singleAppend : appendOf(`[${Array(dueCount).fill(TOKEN_TEXT).join(",")}]`));
    dueCount = 0;
  };
  // The response to an append has no body, and arrives in one piece.
  const socket = await connect(server, (response) => {
    if (response.toString("latin1", 9, 11) !== "20") throw new Error(`an append to ${path} got: ${response}`);
    send();
  });
  const produce = (): void => {
    dueCount += 1;
    if (!isInFlight) send();
  };
  return { produce, socket };
}

type Follow = (server: AnswerServer, path: string, onTokens: (count: number) => void) => Promise<() => void>;

const followEvents: Follow = async (server, path, onTokens) => {
  const responded = Promise.withResolvers<void>();
  const socket = await connect(server, (chunk) => {
    responded.resolve();
    onTokens(countMarks(chunk));
  });
  socket.write(`${requestHead(`GET ${path}?offset=-1&live=sse`)}Accept: text/event-stream\r\n\r\n`);
  await responded.promise;
  return () => socket.terminate();
};

const followPolls: Follow = async (server, path, onTokens) => {
  let response = "";
  const poll = (socket: Socket, query: string): unknown => socket.write(`${requestHead(`GET ${path}?live=long-poll&${query}`)}\r\n`);
  const connection = await connect(server, (chunk, socket) => {
    onTokens(countMarks(chunk));
    response += chunk.toString("latin1");
    const isComplete = response.startsWith("HTTP/1.1 204") ? response.endsWith("\r\n\r\n") : response.endsWith("]");
    if (!isComplete) return;
    poll(socket, `offset=${NEXT_OFFSET.exec(response)?.[1]}&cursor=${CURSOR.exec(response)?.[1]}`);
    response = "";
  });
  poll(connection, "offset=-1");
  return () => connection.terminate();
};

/** A fetch returns up to 1 MiB, so it reaches the partition's end. */
const followFetches: Follow = async ({ kafkaPort }, path, onTokens) => {
  const client = await RawKafkaClient.connect(kafkaPort);
  let isStopped = false;
  const fetchAll = async (): Promise<void> => {
    for (let fetchOffset = 0; ; ) {
      const topics = [{ topic: path.slice(1), partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: 2 ** 20 }] }];
      const { responses } = await client.request("Fetch", 11, {
        maxWaitMs: 5000,
        minBytes: 1,
        maxBytes: 2 ** 20,
        sessionEpoch: -1,
        topics,
      });
      const partition = responses[0]?.partitions[0];
      if (partition?.errorCode !== 0) throw new Error(`a fetch of ${path} got the error ${partition?.errorCode}`);
      onTokens(partition.highWatermark - fetchOffset);
      fetchOffset = partition.highWatermark;
    }
  };
  fetchAll().catch((error: unknown) => (isStopped ? undefined : Promise.reject(error)));
  return () => {
    isStopped = true;
    client[Symbol.dispose]();
  };
};
