/** One of the two servers, as a session sees it. Whatever the server chooses freely, such as ids, is translated to common names. */
import type { ApiName } from "../../../../src/api/kafka/wire/apis.ts";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import type { RequestBody, ResponseBody } from "../../../../src/api/kafka/wire/frames.ts";
import { type Decoded, type Sparse, ZERO_UUID } from "../../../../src/api/kafka/wire/schema.ts";
import { RawKafkaClient } from "../../../api/kafka/support/raw-client.ts";
import { isFields } from "./compare.ts";

export type Request<Api extends ApiName> = Sparse<RequestBody<Api>>;
export type Response<Api extends ApiName> = Decoded<ResponseBody<Api>>;
export type Outcome<Api extends ApiName> = Response<Api> | "connection closed" | "no answer";

export const PRODUCER_ID = "a producer id";

const ANSWER_TIMEOUT_MS = 60_000;
/** The error only says that the previous transaction has not ended yet, which is a matter of timing. */
const STILL_ENDING = new RegExp(`rrorCode: ${ERROR_CODES.CONCURRENT_TRANSACTIONS}\\b`);

export class Peer implements Disposable {
  readonly #idle: RawKafkaClient[] = [];
  readonly #connections = new DisposableStack();
  readonly #idsByAlias = new Map<string, unknown>();
  readonly #aliasesById = new Map<unknown, string>();

  constructor(private readonly port: number) {}

  async request<Api extends ApiName>(api: Api, version: number, body: Request<Api>): Promise<Outcome<Api>> {
    for (const endMs = performance.now() + ANSWER_TIMEOUT_MS; ; await Bun.sleep(20)) {
      const outcome = await this.#requestOnce(api, version, body);
      if (!STILL_ENDING.test(Bun.inspect(outcome, { depth: 6 })) || performance.now() > endMs) return outcome;
    }
  }

  /** Concurrent requests get separate connections, because a join blocks its own. */
  async #requestOnce<Api extends ApiName>(api: Api, version: number, body: Request<Api>): Promise<Outcome<Api>> {
    const client = this.#idle.pop() ?? this.#connections.use(await RawKafkaClient.connect(this.port));
    const timeout = Promise.withResolvers<"no answer">();
    const timer = setTimeout(timeout.resolve, ANSWER_TIMEOUT_MS, "no answer");
    try {
      const resolved = mapLeaves(body, (value) => this.#idsByAlias.get(value as string) ?? value) as Request<Api>;
      const outcome = await Promise.race([client.request(api, version, resolved), timeout.promise]);
      if (outcome !== "no answer") this.#idle.push(client);
      return outcome;
    } catch (error) {
      if (String(error).includes("connection closed")) return "connection closed";
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  /** From now on, `alias` stands for this server's `id` in requests and responses. */
  name(id: unknown, alias: string): void {
    this.#idsByAlias.set(alias, id);
    this.#aliasesById.set(id, alias);
  }

  /** Like `name`, for a small number, which may mean something else in a response. */
  nameInRequests(id: unknown, alias: string): void {
    this.#idsByAlias.set(alias, id);
  }

  normalize<Value>(response: Value): Value {
    return mapLeaves(response, (value, field) => {
      if (field === "port") return value === this.port ? "own port" : value;
      if (field === "topicId") return value === ZERO_UUID ? value : "a topic id";
      if (field === "logDir") return "a directory";
      if (field === "clusterId") return value === null ? value : "a cluster id";
      if (field === "producerId") return Number(value) < 0 ? value : PRODUCER_ID;
      if (field === "transactionStartTimeMs" || field === "lastTimestamp") return Number(value) < 0 ? value : "a time";
      return this.#aliasesById.get(value as string) ?? value;
    }) as Value;
  }

  [Symbol.dispose](): void {
    this.#connections.dispose();
  }
}

function mapLeaves(value: unknown, map: (leaf: unknown, field: string) => unknown, field = ""): unknown {
  if (Array.isArray(value)) return value.map((entry) => mapLeaves(entry, map, field));
  if (!isFields(value)) return map(value, field);
  return Object.fromEntries(Object.entries(value).map(([name, entry]) => [name, mapLeaves(entry, map, name)]));
}
