/** One node in memory with an SQS listener, for all tests of a file. */
import { afterAll } from "bun:test";
import type { Settings } from "../../../../src/node/config/settings.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { RawSqsClient } from "./raw-client.ts";

export function startSqsNode(settings: Partial<Settings> = {}): Promise<MemoryNode> {
  return MemoryNode.start({ sqs: { listen: { host: "127.0.0.1", port: 0 } }, ...settings });
}

/** Call at the top of a test file. */
export async function useSqsNode(settings: Partial<Settings> = {}): Promise<{ node: MemoryNode; client: RawSqsClient }> {
  const node = await startSqsNode(settings);
  afterAll(() => node[Symbol.asyncDispose]());
  return { node, client: new RawSqsClient(node.sqs ?? "") };
}
