/** Appends as fast as the nodes accept, with small and large records. */
import { MIB } from "../../../../src/lib/units.ts";
import type { TestNode } from "../test-node.ts";

/** One writer for each. */
const BODY_BYTES = [100, 100, 100, 100, MIB, MIB, MIB, MIB, MIB, MIB, 16 * MIB];
const RETRY_MS = 100;

export interface FloodResult {
  storedMib: number;
  /** Requests whose connection was refused or closed. */
  unansweredCount: number;
}

/** Floods a new stream through each node. */
export async function flood(nodes: readonly TestNode[], durationMs: number): Promise<FloodResult> {
  for (const node of nodes) await node.create(`/flood-${node.ports.pico}`);
  const result = { storedMib: 0, unansweredCount: 0 };
  const write = async ({ ports }: TestNode, bodyBytes: number): Promise<void> => {
    const url = `http://127.0.0.1:${ports.pico}/flood-${ports.pico}`;
    const headers = { "content-type": "text/plain" };
    const body = new Uint8Array(bodyBytes).fill(120);
    for (const endMs = performance.now() + durationMs; performance.now() < endMs; ) {
      try {
        const response = await fetch(url, { method: "POST", headers, body });
        await response.bytes();
        if (response.ok) result.storedMib += bodyBytes / MIB;
      } catch {
        result.unansweredCount += 1;
        await Bun.sleep(RETRY_MS);
      }
    }
  };
  await Promise.all(nodes.flatMap((node) => BODY_BYTES.map((bytes) => write(node, bytes))));
  return result;
}
