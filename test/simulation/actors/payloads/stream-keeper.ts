/** Creates, forks, trims and deletes the streams that get payloads. */
import { Actor } from "../../clients/stage.ts";
import { PAYLOAD_PREFIX } from "../../scenario/payload-options.ts";
import type { PayloadStage, PayloadStream } from "./payload-stage.ts";

const STREAMS_MIN = 2;
const STREAMS_MAX = 6;

export class StreamKeeper extends Actor {
  /** Every name that may have been created. */
  readonly names: string[] = [];

  constructor(private readonly shared: PayloadStage) {
    super(shared.stage, "stream keeper", shared.options.changeEveryMs);
  }

  protected async act(): Promise<void> {
    const { client, streams } = this.shared;
    if (streams.length < STREAMS_MIN) return this.#create(null);
    const stream = this.prng.pick(streams);
    const { name, tail } = stream;
    if (streams.length < STREAMS_MAX && this.prng.chance(0.4)) return this.#create(stream);
    if (this.prng.chance(0.7)) {
      const offset = this.prng.between(0, tail);
      await client.ask("payload trim", { name, detail: ` to ${offset}` }, (service) => service.trim(name, BigInt(offset)));
      return;
    }
    streams.splice(streams.indexOf(stream), 1);
    await client.ask("payload delete", { name, detail: "" }, (service) => service.delete(name));
  }

  async #create(source: PayloadStream | null): Promise<void> {
    const { client, streams } = this.shared;
    const name = `${PAYLOAD_PREFIX}${this.names.length}`;
    this.names.push(name);
    const fork =
      source === null ? null : { sourceName: source.name, offset: this.prng.between(source.tail >> 1, source.tail), subOffset: 0 };
    const request = { name, contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [], fork };
    const subject = { name, detail: "", sourceName: source?.name ?? null };
    const response = await client.ask("payload create", subject, (service) => service.create(request));
    if (response.kind === "value") streams.push({ name, streamId: response.value.info.streamId, tail: fork?.offset ?? 0 });
  }
}
