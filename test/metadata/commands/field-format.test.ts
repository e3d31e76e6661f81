import { expect, test } from "bun:test";
import { ByteReader, ByteWriter } from "../../../src/lib/bytes.ts";
import { type Outcome, type RejectionCode, WalLocation } from "../../../src/metadata/commands/command.ts";
import { storedOutcome } from "../../../src/metadata/commands/outcome.ts";

/** The permanent code of each rejection. */
const REJECTIONS: Readonly<Record<RejectionCode, string>> = {
  proposer_dead: "01",
  epoch_conflict: "02",
  unknown_registration: "03",
  already_fenced: "04",
  not_fenced: "05",
  already_ended: "06",
  wal_position: "07",
  name_taken: "08",
  id_taken: "09",
  unknown_stream: "0a",
  not_owner: "0b",
  owned: "0c",
  owner_in_recovery: "0d",
  not_due: "0e",
  expired: "0f",
  transfer_pending: "10",
  no_transfer: "11",
  unknown_node: "12",
  node_alive: "13",
  unknown_object: "14",
  object_state: "15",
  fork_source: "16",
  stale_version: "17",
  batch_order: "18",
  topic_state: "19",
  layout: "1a",
  segment_limit: "1b",
  reshape_pending: "1c",
  gc_held: "1d",
  unknown_token: "1e",
  token_limit: "1f",
  protected: "20",
};
const WAL_KINDS: Readonly<Record<WalLocation["kind"], string>> = { local: "01", object: "02", postgres: "03" };

function written(write: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter();
  write(writer);
  return writer.copy();
}

test("each rejection round-trips with its permanent code", () => {
  for (const [code, number] of Object.entries(REJECTIONS) as [RejectionCode, string][]) {
    const outcome: Outcome = { applied: false, code, details: {} };
    const bytes = written((writer) => storedOutcome.write(writer, outcome));
    expect([code, bytes.toHex()]).toEqual([code, `${number}00`]);
    expect(storedOutcome.read(new ByteReader(bytes))).toEqual(outcome);
  }
});

test("each WAL kind round-trips with its permanent code", () => {
  for (const [kind, number] of Object.entries(WAL_KINDS) as [WalLocation["kind"], string][]) {
    const wal: WalLocation = { kind, description: "" };
    const bytes = written((writer) => WalLocation.write(writer, wal));
    expect([kind, bytes.toHex()]).toEqual([kind, `${number}00`]);
    expect(WalLocation.read(new ByteReader(bytes))).toEqual(wal);
  }
});
