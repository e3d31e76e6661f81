/** The requests of `pico copy` to a whole stream or topic, on either side. */
import { isStreamError } from "../../../client/core/errors/stream-error.ts";
import { pathOf, withQuery } from "../../../client/core/stream/stream-path.ts";
import type { HttpRequest, HttpResponse, Transport } from "../../../client/http/transport.ts";
import type { ImportProducer } from "../../../domain/import-producer.ts";
import { utf8Decoder, utf8Encoder } from "../../../lib/bytes.ts";
import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import { isLoopback } from "../../../node/config/settings.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import type { TopicLayout } from "../../../wire/schemas/topic-layout.ts";

export class RemoteStream {
  /** Compressing a page for the same machine would only cost time. */
  readonly #acceptedEncoding: string | undefined;

  constructor(
    readonly transport: Transport,
    readonly name: string,
  ) {
    this.#acceptedEncoding = isLoopback(new URL(transport.origin).hostname) ? "identity" : undefined;
  }

  /** Returns null if there is no such stream or topic. */
  layout(): Promise<TopicLayout | null> {
    return this.get<TopicLayout>(`/_sys/topics${pathOf(this.name)}`).catch((error: unknown) => {
      if (isStreamError(error, "not_found")) return null;
      throw error;
    });
  }

  /** The producers of copies and imports, each with the highest stamp that any active segment has. */
  async producers(): Promise<readonly ImportProducer[]> {
    const { imports } = await this.get<TopicLayout>(withQuery(`/_sys/topics${pathOf(this.name)}`, { state: "active", imports: "true" }));
    return imports ?? [];
  }

  config(): Promise<JsonObject> {
    return this.get(`/_streams${pathOf(this.name)}`);
  }

  async configure(change: JsonObject): Promise<void> {
    if (Object.keys(change).length > 0) await this.sendJson("PATCH", `/_streams${pathOf(this.name)}`, change);
  }

  async head(): Promise<Headers> {
    return (await this.send("HEAD", pathOf(this.name))).headers;
  }

  async create(headers: NonNullable<HttpRequest["headers"]>): Promise<void> {
    await this.send("PUT", pathOf(this.name), headers);
  }

  async close(): Promise<void> {
    await this.send("POST", pathOf(this.name), { [PICO_HEADERS.closed]: "true" });
  }

  async get<Document>(path: string): Promise<Document> {
    return JSON.parse(utf8Decoder.decode((await this.send("GET", path)).body));
  }

  /** Every request of a copy is safe to repeat. */
  send(method: HttpRequest["method"], path: string, headers: HttpRequest["headers"] = {}): Promise<HttpResponse> {
    return this.transport.request({ method, path, headers: { "accept-encoding": this.#acceptedEncoding, ...headers }, isRepeatable: true });
  }

  async sendJson(method: HttpRequest["method"], path: string, document: object): Promise<void> {
    const body = utf8Encoder.encode(JSON.stringify(document));
    await this.transport.request({ method, path, headers: { "content-type": "application/json" }, body, isRepeatable: true });
    freeBuffer(body);
  }
}
