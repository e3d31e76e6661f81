/** A bug that creates streams, topics, queues, groups or subscriptions, each with a new name. */
import type { Client, RequestOptions } from "../client.ts";
import type { RunawayPlan } from "../plan.ts";
import { type Load, range, workThrough } from "./load.ts";

/** On a node that never refuses, the bug is found after this time. */
const DURATION_MS_MAX = 240_000;
/** Waiting does not end a lasting refusal, so its message must say what does. */
const REMEDY = /\b(delete|purge|raise|more memory|add a node)\b/i;

interface Routes {
  /** Lists the things. With a name after it, it is the path of one. */
  readonly collection: string;
  readonly createSuffix?: string;
  readonly createOptions?: RequestOptions;
}

interface Page {
  readonly items: readonly (string | { readonly name?: string; readonly id?: string })[];
  readonly next?: string;
}

export class Runaway implements Load {
  readonly #created: string[] = [];
  readonly #routes: Routes;

  constructor(
    private readonly client: Client,
    private readonly prefix: string,
    private readonly plan: RunawayPlan,
  ) {
    this.#routes = routesOf(plan, prefix);
  }

  /** Creates the stream that groups and subscriptions refer to. */
  async setUp(): Promise<void> {
    await this.client.request("PUT", `/${this.prefix}`, { headers: { "Content-Type": "application/json" } });
  }

  async runOutage(): Promise<void> {
    const { collection, createSuffix = "", createOptions } = this.#routes;
    const endMs = performance.now() + DURATION_MS_MAX;
    const refusals: string[] = [];
    let startedCount = 0;
    const create = async (): Promise<void> => {
      while (refusals.length === 0 && startedCount < this.plan.countMax && performance.now() < endMs) {
        const name = `${this.prefix}-${startedCount++}`;
        const { ok, text } = await this.client.request("PUT", `${collection}/${name}${createSuffix}`, {
          ...createOptions,
          mayGiveUp: true,
        });
        if (ok) this.#created.push(name);
        else refusals.push(text);
        this.client.supervisor.noteProgress();
      }
    };
    await Promise.all(range(this.plan.clients).map(create));
    console.log(`  the runaway has created ${this.#created.length} ${this.plan.kind}`);
    if (refusals.length > 0 && !refusals.some((text) => REMEDY.test(text)))
      throw new Error(`a lasting refusal has no remedy: ${refusals[0]}`);
  }

  async check(): Promise<void> {
    const missing = new Set(this.#created);
    let query = "";
    for (;;) {
      const { items, next } = await this.client.json<Page>(
        "GET",
        `${this.#routes.collection || "/"}?prefix=${this.#listedPrefix()}${query}`,
      );
      for (const item of items) {
        const name = typeof item === "string" ? item : (item.id ?? item.name ?? "");
        if (missing.delete(name.replace(/^\//, ""))) this.client.supervisor.noteProgress();
      }
      if (next === undefined) break;
      query = `&cursor=${encodeURIComponent(next)}`;
    }
    const [first] = missing;
    if (first !== undefined) throw new Error(`${missing.size} acknowledged ${this.plan.kind} are not listed, such as ${first}`);
  }

  async deleteUntil(signal: AbortSignal): Promise<void> {
    await workThrough(this.client, this.#created, async (name) => {
      if (!signal.aborted) await this.client.request("DELETE", `${this.#routes.collection}/${name}`, { expected: [404] });
    });
  }

  /** The names of streams and topics begin with a slash. */
  #listedPrefix(): string {
    return this.#routes.collection === "" ? `/${this.prefix}` : this.prefix;
  }
}

function routesOf({ kind, partitions }: RunawayPlan, stream: string): Routes {
  switch (kind) {
    case "streams":
      return { collection: "" };
    case "topics":
      return { collection: "", createOptions: { headers: { "Pico-Partitions": String(partitions) } } };
    case "queues":
      return { collection: "/_sys/queues" };
    case "groups":
      return {
        collection: "/_groups",
        createSuffix: "/offsets",
        createOptions: { body: { offsets: { [`/${stream}`]: { position: 0 } } } },
      };
    case "subscriptions":
      return { collection: "/_sys/subscriptions", createOptions: { body: { type: "pull-wake", pattern: "inbox/*", wake_stream: stream } } };
  }
}
