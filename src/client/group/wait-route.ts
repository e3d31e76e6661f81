/** `POST /_sys/wait`, which says which of many units have something to read. */
import { utf8Encoder } from "../../lib/bytes.ts";
import { malformed } from "../core/errors/stream-error.ts";
import { readObjects } from "../core/values.ts";
import type { RequestGate, Transport } from "../http/transport.ts";
import { readDocument } from "./documents.ts";
import type { UnitLocation } from "./unit-name.ts";

export interface UnitPosition extends UnitLocation {
  readonly from: number;
}

interface WaitOptions {
  readonly waitMs: number;
  readonly gate: RequestGate;
  readonly signal: AbortSignal;
}

/** Makes one attempt, and returns the units that should be read. */
export async function findReadyUnits<Unit extends UnitPosition>(
  transport: Transport,
  units: readonly Unit[],
  { waitMs, gate, signal }: WaitOptions,
): Promise<Unit[]> {
  const streams = new Map<string, { name: string; positions: number[][] }>();
  for (const { name, segment, from } of units) {
    const stream = streams.get(name) ?? { name, positions: [] };
    stream.positions.push([segment ?? 0, from]);
    streams.set(name, stream);
  }
  const body = utf8Encoder.encode(JSON.stringify({ streams: [...streams.values()], waitMs }));
  const headers = { "content-type": "application/json" };
  const request = { method: "POST", path: "/_sys/wait", headers, body, waitMs, gate, signal } as const;
  const response = await transport.attempt({ ...request, isRepeatable: true, mayArriveLate: true });
  const ready = new Map<string, ReadonlySet<unknown>>();
  for (const { name, segments } of readObjects(readDocument(response.body), "ready")) {
    if (typeof name !== "string" || !Array.isArray(segments)) throw malformed("an entry of ready lacks its name or its segments");
    ready.set(name, new Set(segments));
  }
  return units.filter(({ name, segment }) => ready.get(name)?.has(segment ?? 0));
}
