/** A cluster behind a `fetch`, on a manual clock. A node's name is its host name, and every node is up until a test says otherwise. */

import { pause } from "../../../src/client/core/environment.ts";
import type { Fetch, FetchInit } from "../../../src/client/index.ts";
import type { ManualClock } from "../../support/manual-clock.ts";

export type NodeState =
  | "up"
  | "dead" // refuses connections
  | "dying" // takes one request, breaks its connection, and is then dead
  | "frozen" // neither responds nor refuses. If it wakes up, it serves the requests that are still open
  | "stopping" // is not ready, and rejects requests with `node_stopping`
  | "isolated" // has lost the database, and rejects requests
  | "foreign" // is a single node of another cluster
  | "stranger" // is some other server, which responds with 404
  | "filtered" // is behind a gateway that drops the list from its responses
  | "old"; // runs 0.11.0

/** How long a long poll waits for its record. */
const POLL_MS = 20_000;
const WAKE_CHECK_MS = 100;

export class FakeCluster {
  listed: readonly string[] = ["a", "b", "c"];
  /** The node to which the others redirect. Null if each serves requests itself. */
  owner: string | null = null;
  failoverTimeoutMs = 5000;
  probeCount = 0;
  /** What a request to a dead node throws. */
  refusal = new Error("fetch failed", { cause: { code: "ECONNREFUSED" } });
  /** The nodes that have got a token while they were foreign, strangers or old, or over plain HTTP after `https` was used. */
  readonly exposedTo = new Set<string>();
  readonly #states = new Map<string, NodeState>();
  #hasUsedTls = false;

  constructor(private readonly clock: ManualClock) {}

  set(states: Readonly<Record<string, NodeState>>): void {
    for (const [name, state] of Object.entries(states)) this.#states.set(name, state);
  }

  readonly fetch: Fetch = async (text, init) => {
    const url = new URL(text);
    const name = url.hostname;
    const isProbe = url.pathname.endsWith("/_sys/ready");
    if (isProbe) this.probeCount += 1;
    if (this.#stateOf(name) === "dead") throw this.refusal;
    if (this.#stateOf(name) === "dying") {
      this.set({ [name]: "dead" });
      throw new Error("fetch failed", { cause: { code: "ECONNRESET" } });
    }
    this.#noteToken(url, init);
    await this.#whileFrozen(name, init.signal);
    const state = this.#stateOf(name);
    if (state === "stranger") return new Response("no such page", { status: 404 });
    if (isProbe) return this.#respondToProbe(state);
    const response = await this.#serve(url, init);
    if (state === "filtered") response.headers.delete("pico-nodes");
    if (state !== "old" && init.headers.has("pico-cluster")) response.headers.set("pico-cluster", state === "foreign" ? "theirs" : "ours");
    return response;
  };

  #stateOf(name: string): NodeState {
    return this.#states.get(name) ?? "up";
  }

  get #version(): string {
    return `v-${this.listed.join("-")}`;
  }

  #noteToken({ protocol, hostname }: URL, { headers }: FetchInit): void {
    this.#hasUsedTls ||= protocol === "https:";
    const isStranger = ["foreign", "stranger", "old"].includes(this.#stateOf(hostname)) || (this.#hasUsedTls && protocol === "http:");
    if (isStranger && headers.has("authorization")) this.exposedTo.add(hostname);
  }

  async #whileFrozen(name: string, signal: AbortSignal): Promise<void> {
    while (this.#stateOf(name) === "frozen") await pause(this.clock, WAKE_CHECK_MS, signal);
  }

  #respondToProbe(state: NodeState): Response {
    const status = state === "foreign" ? "theirs v" : `ours ${this.#version}${state === "isolated" ? " isolated" : ""}`;
    return new Response(null, { status: state === "stopping" ? 503 : 200, headers: state === "old" ? {} : { "pico-cluster": status } });
  }

  async #serve({ hostname: name, pathname, search }: URL, { headers: sent, signal }: FetchInit): Promise<Response> {
    const state = this.#stateOf(name);
    const cluster = state === "foreign" ? "theirs" : "ours";
    if ((sent.get("pico-cluster") ?? cluster) !== cluster) return unavailable({ "pico-subcode": "wrong_cluster" });
    if (state === "stopping") return unavailable({ "pico-subcode": "node_stopping" });
    if (state === "isolated") return unavailable({});
    const headers = this.#listFor(state, sent.get("pico-nodes"));
    if (this.owner !== null && this.owner !== name) {
      return new Response(null, { status: 307, headers: { ...headers, location: `http://${this.owner}${pathname}${search}` } });
    }
    const isPoll = search.includes("live=long-poll");
    if (isPoll && sent.get("pico-nodes") === "none" && "pico-nodes" in headers) {
      return new Response(null, { status: 307, headers: { ...headers, location: search } });
    }
    if (isPoll) await pause(this.clock, POLL_MS, signal);
    await this.#whileFrozen(name, signal);
    return new Response(search.includes("live=sse") ? this.#silentBody(signal) : null, { headers: { ...headers, "served-by": name } });
  }

  #listFor(state: NodeState, knownVersion: string | null): Record<string, string> {
    if (state === "foreign") return knownVersion === "none" ? {} : { "pico-nodes": "theirs v 5000" };
    if (state === "old" || this.listed.length === 0 || knownVersion === this.#version) return {};
    const urls = this.listed.map((name) => `http://${name}`);
    return { "pico-nodes": ["ours", this.#version, this.failoverTimeoutMs, ...urls].join(" ") };
  }

  #silentBody(signal: AbortSignal): ReadableStream<Uint8Array> {
    return new ReadableStream({ start: (controller) => signal.addEventListener("abort", () => controller.error(signal.reason)) });
  }
}

function unavailable(headers: Record<string, string>): Response {
  const body = { error: "unavailable", message: "try again" };
  return Response.json(body, { status: 503, headers: { ...headers, "retry-after": "1", "cache-control": "no-store" } });
}
