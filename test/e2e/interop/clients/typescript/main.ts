/** Runs one command with the official TypeScript client and its default settings. `../driver.ts` describes the input and output. */
import { json } from "node:stream/consumers";
import { DurableStream, IdempotentProducer, StaleEpochError, stream } from "@durable-streams/client";
import type { Command, Message } from "../driver.ts";

try {
  await run((await json(process.stdin)) as Command);
} catch (error) {
  emit({ error: errorName(error), detail: String(error) });
  process.exitCode = 1;
}

async function run(command: Command): Promise<void> {
  const { url, contentType } = command;
  const handle = new DurableStream({ url, contentType });
  const bodies = (command.items ?? []).map((item) => toBody(item, contentType));
  switch (command.name) {
    case "create":
      await DurableStream.create({ url, contentType });
      return;
    case "append":
      for (const body of bodies) await handle.append(body, command.seq === undefined ? {} : { seq: command.seq });
      return;
    case "produce":
      return produce(handle, bodies, command.epoch ?? 0);
    case "head": {
      const head = await handle.head();
      if (!head.exists) throw Object.assign(new Error("the stream does not exist"), { status: 404 });
      return emit({ contentType: head.contentType, offset: head.offset, closed: head.streamClosed });
    }
    case "read": {
      const response = await stream({ url, offset: command.offset ?? "-1", live: false });
      return contentType === "application/json" ? emit({ values: await response.json() }) : emitBytes(await response.body());
    }
    case "follow":
      return follow(command);
    case "close":
      await handle.close(bodies[0] === undefined ? {} : { body: bodies[0] });
      return;
    case "delete":
      return handle.delete();
  }
}

async function produce(handle: DurableStream, bodies: readonly (string | Uint8Array)[], epoch: number): Promise<void> {
  const failures: Error[] = [];
  // `flush` succeeds even if a batch was dropped; only this callback hears of it.
  const producer = new IdempotentProducer(handle, "producer", { epoch, onError: (error) => failures.push(error) });
  for (const body of bodies) producer.append(body);
  await producer.flush();
  if (failures.length > 0) throw failures[0];
}

async function follow({ url, contentType, offset = "-1", live = "long-poll" }: Command): Promise<void> {
  const response = await stream({ url, offset, live });
  if (contentType === "application/json") {
    for await (const value of response.jsonStream()) emit({ values: [value] });
  } else if (contentType.startsWith("text/")) {
    for await (const text of response.textStream()) emitBytes(Buffer.from(text));
  } else {
    for await (const bytes of response.bodyStream()) emitBytes(bytes);
  }
}

function toBody(item: unknown, contentType: string): string | Uint8Array {
  if (contentType === "application/json") return JSON.stringify(item);
  return contentType.startsWith("text/") ? String(item) : Buffer.from(String(item), "base64");
}

function errorName(error: unknown): NonNullable<Message["error"]> {
  if (error instanceof StaleEpochError) return "stale epoch";
  const { status, headers } = error as { status?: number; headers?: Record<string, string> };
  if (headers?.["stream-closed"] === "true") return "closed";
  if (status === 404) return "not found";
  return status === 409 ? "conflict" : "other";
}

function emitBytes(bytes: Uint8Array): void {
  emit({ bytes: Buffer.from(bytes).toString("base64") });
}

function emit(message: Message): void {
  console.log(JSON.stringify(message));
}
