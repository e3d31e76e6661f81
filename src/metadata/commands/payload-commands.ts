/** The commands about payloads, and their encoding. A scope is a plain stream or a whole topic (`../state/payload-scope.ts`). */
import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";

export type PayloadCommand =
  /** Precedes the first ticket of a period. */
  | { readonly type: "note_payloads"; readonly scopeId: number; readonly period: number }
  /** Owners reject the tickets of periods below `belowPeriod` from here on, so that those periods can be swept. */
  | { readonly type: "close_payloads"; readonly scopeId: number; readonly belowPeriod: number }
  /** The periods below `belowPeriod` have had their first sweep. */
  | { readonly type: "mark_payloads_swept"; readonly scopeId: number; readonly belowPeriod: number }
  /** The scope is deleted, and the store has confirmed that none of its payloads is left. */
  | { readonly type: "forget_payloads"; readonly scopeId: number };

export function writePayloadFields(writer: ByteWriter, command: PayloadCommand): void {
  writer.varint(command.scopeId);
  if (command.type !== "forget_payloads") writer.varint(command.type === "note_payloads" ? command.period : command.belowPeriod);
}

export function readPayloadFields(reader: ByteReader, type: PayloadCommand["type"]): PayloadCommand {
  const scopeId = reader.varint();
  if (type === "forget_payloads") return { type, scopeId };
  return type === "note_payloads" ? { type, scopeId, period: reader.varint() } : { type, scopeId, belowPeriod: reader.varint() };
}
