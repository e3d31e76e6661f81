/** Gathers the appends of all writers into requests to `POST /_sys/append`, and follows an outcome that names the owner. */
import { assert } from "../../../src/lib/assert.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { AppendResult } from "../../../src/services/streams/stream-service.ts";
import type { AppendOutcome, Stored } from "../../../src/wire/many-streams.ts";
import { encodeStreamPath } from "../../../src/wire/stream-name.ts";
import { encodeAppendEntries, type TestEntry } from "../../support/append-entries.ts";
import type { Batch } from "../model/batch.ts";
import type { World } from "../world/world.ts";
import type { Client, ClientResponse, Serving } from "./client.ts";

/** How long an append waits for others, in true milliseconds. */
const GATHER_MS = 10;

export interface SharedEntry {
  readonly batch: Batch;
  readonly matchTail: bigint | null;
  readonly timeoutMs: number;
}

/** Null if the entry was declined. */
type EntryResponse = ClientResponse<AppendResult> | null;

interface Waiting {
  readonly entry: SharedEntry;
  readonly resolve: (response: EntryResponse | Promise<EntryResponse>) => void;
}

export class SharedAppends {
  /** By the address of their node, or by `undefined` for any node. */
  readonly #waiting = new Map<string | undefined, Waiting[]>();

  constructor(
    private readonly world: World,
    private readonly client: Client,
  ) {}

  append(entry: SharedEntry, address?: string): Promise<EntryResponse> {
    const waiting = this.#waiting.get(address) ?? [];
    if (waiting.length === 0) {
      this.#waiting.set(address, waiting);
      this.world.spawn(this.#gatherAndSend(waiting, address));
    }
    return new Promise((resolve) => waiting.push({ entry, resolve }));
  }

  async #gatherAndSend(waiting: readonly Waiting[], address: string | undefined): Promise<void> {
    await this.world.scheduler.sleep(GATHER_MS, "client gathers appends");
    this.#waiting.delete(address);
    const entries = waiting.map(({ entry }) => entry);
    const response = await this.#send(entries, address);
    if (response.kind === "lost") this.world.trace.count("shared append lost");
    this.world.check(response.kind !== "rejected", () => "a well-formed shared append was rejected as a whole");
    for (const [index, { entry, resolve }] of waiting.entries()) {
      resolve(response.kind === "value" ? this.#settle(entry, response.value[index], address) : response);
    }
  }

  #send(entries: readonly SharedEntry[], address: string | undefined): Promise<ClientResponse<AppendOutcome[]>> {
    const plans = entries.map(({ batch }) => batch.plan);
    const servedNames = new Set<string>();
    const serve = async ({ built }: Serving): Promise<AppendOutcome[]> => {
      const { sharedAppend } = built;
      assert(sharedAppend !== null, "a node that serves has the route");
      const { outcomes, forwarded } = await sharedAppend(encodeAppendEntries(entries.map(wireEntryOf)));
      for (const [index, { name }] of plans.entries()) {
        if (Array.isArray(outcomes[index]) && !forwarded.has(outcomes[index])) servedNames.add(name);
      }
      if (servedNames.size > 1) this.world.trace.count("shared append to several streams");
      return outcomes;
    };
    const detail = plans.map(({ name, batchId }) => `${name} #${batchId}`).join(", ");
    const subject = { name: "", detail, servedNames, ...(address === undefined ? {} : { address }) };
    const timeoutMs = Math.max(...entries.map((entry) => entry.timeoutMs));
    return this.client.ask("shared append", subject, (_service, _topics, serving) => serve(serving), timeoutMs);
  }

  #settle(entry: SharedEntry, outcome: AppendOutcome | undefined, address: string | undefined): EntryResponse | Promise<EntryResponse> {
    assert(outcome !== undefined, "each entry has an outcome");
    const { trace } = this.world;
    if ("declined" in outcome) {
      const isRedirected = outcome.owner !== undefined && address === undefined;
      trace.count(isRedirected ? "shared entry redirected" : "shared entry declined");
      return isRedirected ? this.append(entry, outcome.owner) : null;
    }
    if ("error" in outcome) {
      trace.count("shared entry failed");
      return { kind: "rejected", error: new PicoError("unknown_outcome", outcome.message) };
    }
    const value = resultOf(outcome);
    trace.count(`shared entry ${value.kind}`);
    return { kind: "value", value };
  }
}

function wireEntryOf({ batch, matchTail }: SharedEntry): TestEntry {
  const { name, closes, producer } = batch.plan;
  return {
    path: encodeStreamPath(name),
    records: batch.records(),
    close: closes,
    producer: producer === null ? undefined : { id: producer.producerId, epoch: Number(producer.producerEpoch), seq: Number(producer.seq) },
    expectedTail: matchTail === null ? undefined : Number(matchTail),
  };
}

function resultOf([startOffset, nextOffset, timestampMs, isClosed, seq]: Stored): AppendResult {
  const kind = startOffset === null ? "duplicate" : "appended";
  return { kind, startOffset, nextOffset, timestampMs, isClosed, producerSeq: seq === null ? null : BigInt(seq) };
}
