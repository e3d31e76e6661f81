/** The Kafka listener: accepts connections and stops them. */
import { ResponseBudget } from "../../protocol/http/response-budget.ts";
import type { Handlers, KafkaContext } from "../handler.ts";
import { API_NAMES, announcedVersions } from "../wire/apis.ts";
import { Connection } from "./connection.ts";
import { createHandlers } from "./dispatch-table.ts";
import { type BoundSocket, bindSocket } from "./socket.ts";

export class KafkaListener {
  readonly #connections = new Set<Connection>();
  readonly #context: KafkaContext;
  readonly #handlers: Handlers;
  #bound: BoundSocket | null = null;

  constructor(context: Omit<KafkaContext, "responses">) {
    const connections = this.#connections;
    const responses = new ResponseBudget({
      get pendingRequests() {
        return connections.size;
      },
    });
    this.#context = { ...context, responses };
    this.#handlers = { ...createHandlers(this.#context), ApiVersions: () => ({ apiKeys }) };
    const apiKeys = announcedVersions(API_NAMES.filter((api) => api in this.#handlers));
    context.stopping.addEventListener("abort", () => {
      for (const connection of connections) connection.endWaits();
    });
  }

  /** Returns the bound port. */
  listen(hostname: string, port: number): number {
    this.#bound = bindSocket(hostname, port, (socket) => {
      const connection: Connection = new Connection(socket, this.#context, this.#handlers, () => this.#connections.delete(connection));
      this.#connections.add(connection);
      return connection;
    });
    return this.#bound.port;
  }

  async stop(_deadlineMs: number): Promise<void> {
    this.#bound?.close();
    for (const connection of this.#connections) connection.close();
  }
}
