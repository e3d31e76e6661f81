/** Requests for one subscription under a root of its own, and a webhook receiver on loopback. */
import { eventually } from "./eventually.ts";

export interface WakeLink {
  path: string;
  link_type: string;
  acked_offset: string;
  tail_offset: string;
  has_pending: boolean;
}

export interface Wake {
  wake_id: string;
  generation: number;
  streams: WakeLink[];
  token?: string;
  callback_token?: string;
  callback_url?: string;
}

const JSON_TYPE = { "content-type": "application/json" };
let rootCount = 0;

/** Returns the status and the protocol's error code. */
export async function outcomeOf(request: Promise<Response>): Promise<string> {
  const response = await request;
  return response.ok ? String(response.status) : `${response.status} ${(await response.json()).error.code}`;
}

/** The streams with new records, as `path from-to`. */
export function pendingOf({ streams }: Pick<Wake, "streams">): string[] {
  return streams.filter((link) => link.has_pending).map((link) => `${link.path} ${Number(link.acked_offset)}-${Number(link.tail_offset)}`);
}

export class SubscriptionRequests {
  readonly root = `/root-${rootCount++}`;
  repeatsAfter503 = 0;

  /** Requests about the subscription go to `base`, and those about streams to `streamBase`. */
  constructor(
    public base: string,
    public streamBase = base,
  ) {}

  send(method: string, path = "", body?: unknown, headers = {}) {
    return fetch(`${this.base}${this.root}/__ds/subscriptions/s${path}`, { method, headers, body: JSON.stringify(body) });
  }

  /** On a slow machine, a real node may respond with 503 because its database has taken too long. */
  async #repeated(send: () => Promise<Response>): Promise<Response> {
    let response = await send();
    for (let count = 0; count < this.repeatsAfter503 && response.status === 503; count++) {
      await Bun.sleep(1000);
      response = await send();
    }
    return response;
  }

  async json(method: string, path = "", body?: unknown) {
    const response = await this.#repeated(() => this.send(method, path, body));
    if (!response.ok) throw new Error(await response.text());
    return response.json();
  }

  async stream(method: string, path: string, body?: unknown, headers = {}) {
    const send = () =>
      fetch(`${this.streamBase}${this.root}/${path}`, { method, headers: { ...JSON_TYPE, ...headers }, body: JSON.stringify(body) });
    // A repeated append might be stored twice.
    const response = await (method === "POST" ? send() : this.#repeated(send));
    if (!response.ok) throw new Error(await response.text());
    return response;
  }

  async createPullWake(more = {}) {
    await this.stream("PUT", "wake");
    return this.json("PUT", "", { type: "pull-wake", pattern: "events/**", wake_stream: "wake", lease_ttl_ms: 600_000, ...more });
  }

  /** Waits for pending work. */
  async claim(): Promise<Wake> {
    let response = new Response();
    await eventually("a claim succeeds", async () => {
      response = await this.send("POST", "/claim", { worker: "w" });
      return response.ok;
    });
    return response.json();
  }

  /** By default, acknowledges everything in the wake and ends it. */
  ack(wake: Wake, more = {}) {
    const acks = wake.streams.map((link) => ({ stream: link.path, offset: link.tail_offset }));
    const body = { wake_id: wake.wake_id, generation: wake.generation, acks, done: true, ...more };
    return this.send("POST", wake.token === undefined ? "/callback" : "/ack", body, {
      authorization: `Bearer ${wake.token ?? wake.callback_token}`,
    });
  }

  async wakeEvents(count: number): Promise<{ stream: string; generation: number }[]> {
    const read = async () => (await this.stream("GET", "wake")).json();
    await eventually(`${count} wake events`, async () => (await read()).length >= count);
    return read();
  }
}

export class WebhookReceiver {
  readonly calls: { wake: Wake; rawBody: string; signature: string }[] = [];
  readonly #server: Bun.Server<undefined>;

  constructor(
    public respond: (wake: Wake) => Response | Promise<Response> = () => Response.json({ done: true }),
    tls?: Bun.TLSOptions,
  ) {
    this.#server = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      tls,
      fetch: async (request) => {
        const rawBody = await request.text();
        const wake = JSON.parse(rawBody);
        this.calls.push({ wake, rawBody, signature: request.headers.get("webhook-signature") ?? "" });
        return this.respond(wake);
      },
    });
  }

  get url(): string {
    return this.#server.url.href;
  }

  config(more = {}) {
    return { type: "webhook", pattern: "events/**", webhook: { url: this.url }, lease_ttl_ms: 600_000, ...more };
  }

  /** Waits for the call with this index. */
  async call(index: number) {
    await eventually(`webhook call ${index}`, async () => this.calls.length > index);
    return this.calls[index];
  }

  [Symbol.dispose](): void {
    void this.#server.stop(true);
  }
}
