/** Subscriptions with a webhook that may be down during the outage. In the end, it must have been told of every record. */
import type { Server } from "bun";
import { eventually } from "../../../support/eventually.ts";
import { type Client, RETRY_MS } from "../client.ts";
import { type Load, range, workThrough } from "./load.ts";
import type { Streams } from "./streams.ts";

const LEASE_MS = 10_000;

/** What a wake and a description have in common. */
interface Links {
  readonly subscription_id: string;
  readonly streams: readonly { readonly path: string; readonly tail_offset: string; readonly has_pending: boolean }[];
}

export class Subscriptions implements Load, Disposable {
  readonly #webhook: Server<undefined>;
  /** By subscription and path. */
  readonly #deliveredTails = new Map<string, number>();
  readonly #behind = new Set<string>();
  readonly #repaired = Promise.withResolvers<void>();
  #isDown: boolean;

  constructor(
    private readonly client: Client,
    private readonly streams: Streams,
  ) {
    this.#isDown = streams.plan.webhookFault !== "none";
    this.#webhook = Bun.serve({ hostname: "127.0.0.1", port: 0, idleTimeout: 0, fetch: (request) => this.#onWake(request) });
  }

  async setUp(): Promise<void> {
    const settings = { type: "webhook", webhook: { url: this.#webhook.url.href }, lease_ttl_ms: LEASE_MS };
    await workThrough(this.client, range(this.streams.plan.subscriptions), (at) =>
      this.client.json("PUT", this.#pathOf(at), { ...settings, pattern: this.streams.ledgerFor(at).name }),
    );
  }

  async recover(): Promise<void> {
    this.#isDown = false;
    this.#repaired.resolve();
  }

  async check(): Promise<void> {
    await workThrough(this.client, range(this.streams.plan.subscriptions), async (at) => {
      const path = this.#pathOf(at);
      this.#behind.add(path);
      await eventually(() => this.#hasCaughtUp(path), Number.POSITIVE_INFINITY, RETRY_MS);
      this.#behind.delete(path);
    });
  }

  unfinished(): string[] {
    return [...this.#behind].slice(0, 1).map((path) => `the webhook of ${path} has not been told of every record`);
  }

  [Symbol.dispose](): void {
    void this.#webhook.stop(true);
  }

  async #hasCaughtUp(path: string): Promise<boolean> {
    const { subscription_id: id, streams: links } = await this.client.json<Links>("GET", path);
    if (links.length === 0) throw new Error(`${path} has lost its streams`);
    return links.every((link) => !link.has_pending && Number(link.tail_offset) === (this.#deliveredTails.get(`${id} ${link.path}`) ?? 0));
  }

  async #onWake(request: Request): Promise<Response> {
    if (this.#isDown) {
      if (this.streams.plan.webhookFault === "hang") await this.#repaired.promise;
      return new Response(null, { status: 503 });
    }
    const { subscription_id: id, streams: links } = (await request.json()) as Links;
    for (const link of links) {
      const key = `${id} ${link.path}`;
      const tail = Number(link.tail_offset);
      if (tail <= (this.#deliveredTails.get(key) ?? 0)) continue;
      this.#deliveredTails.set(key, tail);
      this.client.supervisor.noteProgress();
    }
    return Response.json({ done: true });
  }

  #pathOf(at: number): string {
    return `/_sys/subscriptions/${this.streams.prefix}-subscription-${at}`;
  }
}
