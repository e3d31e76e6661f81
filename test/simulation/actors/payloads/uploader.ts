/** Reserves, uploads and appends payloads. It abandons some, and appends some again much later. */
import { payloadsPrefix } from "../../../../src/metadata/state/payload-key.ts";
import type { Reservation } from "../../../../src/services/payloads/payload-service.ts";
import type { AppendResult } from "../../../../src/services/streams/stream-service.ts";
import { chunksOf, digestOf } from "../../../support/payload-bytes.ts";
import type { Serving } from "../../clients/client.ts";
import { Actor } from "../../clients/stage.ts";
import { CLUSTER_ID } from "../../cluster/cluster.ts";
import type { PayloadStage, PayloadStream } from "./payload-stage.ts";

const REPEAT_CHANCE = 0.15;
/** Several times the interval between sweeps. */
const STALL_MS_MAX = 90_000;
const APPEND_TIMEOUT_MS = STALL_MS_MAX + 30_000;

export class Uploader extends Actor {
  readonly #uploaded: { readonly stream: PayloadStream; readonly reservation: Reservation }[] = [];

  constructor(
    private readonly shared: PayloadStage,
    name: string,
  ) {
    super(shared.stage, name, shared.options.thinkMs);
  }

  protected async act(): Promise<void> {
    const { client, streams, options } = this.shared;
    if (this.#uploaded.length > 0 && this.prng.chance(REPEAT_CHANCE)) {
      const { stream, reservation } = this.prng.pick(this.#uploaded);
      return this.#append(stream, reservation);
    }
    if (streams.length === 0) return;
    const stream = this.prng.pick(streams);
    const bytes = Buffer.from(`${this.name} ${this.prng.below(1_000_000)}`);
    const anyNode = { name: "", detail: stream.name };
    const request = { name: stream.name, contentType: "text/plain", ...digestOf(bytes) };
    const reserved = await client.ask("payload reserve", anyNode, (_service, _topics, { payloads }) => payloads.reserve(request));
    if (reserved.kind !== "value") return;
    const { path, ticket } = reserved.value;
    // An append after a failed upload must be rejected, unless the upload took effect.
    await client.ask("payload upload", anyNode, (_service, _topics, { payloads }) =>
      payloads.upload({ path, ticket, sizeBytes: bytes.length, chunks: chunksOf(bytes) }),
    );
    if (this.prng.chance(options.abandonChance)) return;
    this.#uploaded.push({ stream, reservation: reserved.value });
    await this.#append(stream, reserved.value);
  }

  async #append(stream: PayloadStream, { path, ticket }: Reservation): Promise<void> {
    const { client, options, checker, sentKeys } = this.shared;
    const { name, streamId } = stream;
    const key = payloadsPrefix(CLUSTER_ID) + path;
    const stallMs = this.prng.chance(options.stallChance) ? this.prng.below(STALL_MS_MAX) : 0;
    const append = async ({ service, payloads, process }: Serving): Promise<AppendResult> => {
      const checked = await payloads.check([{ key: null, headers: [], body: null, ticket }], new AbortController().signal);
      await this.sleep(stallMs);
      await new Promise<void>((resolve) => process.deliver(resolve));
      return service.append({ name, ...checked, close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null });
    };
    sentKeys.add(key);
    const response = await client.ask(
      "payload append",
      { name, detail: "" },
      (_service, _topics, serving) => append(serving),
      APPEND_TIMEOUT_MS,
    );
    if (response.kind === "rejected") this.stage.world.trace.count(`payload append rejected ${response.error.code}`);
    if (response.kind !== "value") return;
    const { nextOffset } = response.value;
    stream.tail = Math.max(stream.tail, nextOffset);
    checker.sawReference(key, { streamId, offset: nextOffset - 1 });
  }
}
