/** Appends as fast as the nodes accept, with small and large records. */
import { MIB } from "../../../../src/lib/limits.ts";
import type { TestNode } from "../test-node.ts";

/** One writer for each. */
const BODY_BYTES = [100, 100, 100, 100, MIB, MIB, MIB, MIB, MIB, MIB, 16 * MIB];

/** Floods a new stream through each node. Returns the MiB that were acknowledged. */
export async function flood(nodes: readonly TestNode[], durationMs: number): Promise<number> {
  for (const node of nodes) await node.create(`/flood-${node.ports.pico}`);
  const stored = await Promise.all(nodes.flatMap((node) => BODY_BYTES.map((bytes) => write(node, bytes, durationMs))));
  return stored.reduce((sum, bytes) => sum + bytes) / MIB;
}

/** Returns the bytes that were acknowledged. */
async function write({ ports }: TestNode, bodyBytes: number, durationMs: number): Promise<number> {
  const url = `http://127.0.0.1:${ports.pico}/flood-${ports.pico}`;
  const headers = { "content-type": "text/plain" };
  const body = new Uint8Array(bodyBytes).fill(120);
  let storedBytes = 0;
  for (const endMs = performance.now() + durationMs; performance.now() < endMs; ) {
    const response = await fetch(url, { method: "POST", headers, body });
    await response.bytes();
    if (response.ok) storedBytes += bodyBytes;
  }
  return storedBytes;
}
