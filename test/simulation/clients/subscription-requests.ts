/** The requests about one subscription and its wake stream. Their responses are reported to the model. */
import { PAGE_BYTES_DEFAULT } from "../../../src/domain/limits.ts";
import { STATE_STREAM } from "../../../src/services/streams/stream-service.ts";
import {
  type SubscriptionConfig,
  type SubscriptionService,
  subscriptionStreamName,
} from "../../../src/services/subscriptions/subscription-service.ts";
import { type KnownLink, knownLinks, type Wake, type WakeWatch } from "../cluster/watch-wakes.ts";
import type { SubscriptionModel } from "../model/subscriptions/subscription-model.ts";
import type { World } from "../world/world.ts";
import type { Client, ClientResponse } from "./client.ts";

export interface SubscriptionRequestsDeps {
  readonly world: World;
  readonly client: Client;
  readonly watch: WakeWatch;
  readonly model: SubscriptionModel;
  readonly config: SubscriptionConfig;
}

const EVENT_WAIT_MS = 5000;
const TIMEOUT_MS = 10_000;
/** The limit for requests after the faults have ended. Reading many small, uncached objects is slow. */
const LAST_TIMEOUT_MS = 60_000;

export class SubscriptionRequests {
  constructor(private readonly deps: SubscriptionRequestsDeps) {}

  /** Returns the links, or null if the request failed. */
  async create(): Promise<KnownLink[] | null> {
    const response = await this.#ask("create", "", (service, config) => service.create(config, null));
    return response.kind === "value" ? knownLinks(response.value.links) : null;
  }

  /** Returns the links, or null if a request failed. */
  async link(name: string): Promise<KnownLink[] | null> {
    const response = await this.#ask("link", ` to ${name}`, (service, config) => service.addStreams(config, [name]));
    return response.kind === "value" ? this.describe() : null;
  }

  /** Returns the links, or null if the request failed. */
  async describe(): Promise<KnownLink[] | null> {
    const sentMs = this.deps.world.nowMs;
    const response = await this.#ask("describe", "", (service, config) => service.describe(config));
    if (response.kind !== "value") return null;
    const links = knownLinks(response.value.links);
    this.deps.model.sawLinks(links, sentMs);
    return links;
  }

  /** `refused` means that the worker must wait for the next event. Returns null if the request failed. */
  async claim(worker: string): Promise<Wake | "refused" | null> {
    const response = await this.#ask("claim", "", (service, config) => service.claim(config, worker));
    if (response.kind !== "value") {
      const code = response.kind === "rejected" ? response.error.details.subscriptionCode : null;
      return code === "ALREADY_CLAIMED" || code === "NO_PENDING_WORK" ? "refused" : null;
    }
    const wake = this.deps.watch.ofOffer(response.value);
    this.deps.model.sawWake(wake);
    return wake;
  }

  /** Acknowledges the position of each link. */
  async acknowledge(wake: Wake, links: readonly KnownLink[], isDone: boolean): Promise<void> {
    const confirm = this.deps.model.beginAck(wake, links);
    const acks = links.map(({ name, query, position }) => ({ unit: name + query, position }));
    const detail = ` in generation ${wake.generation} of ${links.map(({ streamId, position }) => `${streamId}:${position}`).join()}`;
    const response = await this.#ask("ack", detail, (service, config) => service.acknowledge(config, wake, acks, isDone));
    if (response.kind === "value") confirm();
  }

  /** Returns false if the request failed. */
  async createWakeStream(name: string): Promise<boolean> {
    const request = { ...STATE_STREAM, name, records: [] };
    return (await this.deps.client.ask("wake stream create", { name, detail: "" }, (service) => service.create(request))).kind === "value";
  }

  /** A long poll of the wake stream. Returns the offset after the events that it got, or null if it failed. */
  async awaitEvents(name: string, from: number): Promise<number | null> {
    const { client, model } = this.deps;
    const request = { name, from, recordsMax: 0, bytesMax: PAGE_BYTES_DEFAULT };
    const response = await client.ask(
      "wake stream read",
      { name, detail: ` from ${from}` },
      async (service) => {
        await service.wait((await service.head(name)).streamId, from, EVENT_WAIT_MS, null);
        return service.read(request);
      },
      this.#timeoutMs,
    );
    if (response.kind !== "value") return null;
    for (const slice of response.value.slices)
      for (const { body } of slice.batch.records(slice.from).take(slice.to - slice.from))
        model.sawAnnounced(JSON.parse(Buffer.from(body ?? []).toString()).generation);
    return response.value.next;
  }

  get #timeoutMs(): number {
    return this.deps.world.faultsOn ? TIMEOUT_MS : LAST_TIMEOUT_MS;
  }

  #ask<T>(
    what: string,
    detail: string,
    operate: (service: SubscriptionService, config: SubscriptionConfig) => Promise<T>,
  ): Promise<ClientResponse<T>> {
    const { client, config } = this.deps;
    const subject = { name: subscriptionStreamName(config), detail };
    return client.ask(`subscription ${what}`, subject, (_service, _topics, node) => operate(node.subscriptions, config), this.#timeoutMs);
  }
}
