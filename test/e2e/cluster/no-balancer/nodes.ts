/** The nodes of a cluster as an operator sees them, with or without TLS and tokens. */
import { eventually } from "../../../support/eventually.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";

const WAIT_MS_MAX = 180_000;
const POLL_MS = 200;

interface ListedNode {
  readonly nodeId: number;
  readonly state: string;
  readonly openingCount: number;
}

export class Nodes {
  /** The nodes that have not been removed, oldest first. */
  ids: readonly number[];

  constructor(
    private readonly cluster: PostgresCluster,
    private readonly token: string | undefined,
  ) {
    this.ids = cluster.nodes.map((_, at) => at + 1);
  }

  urlOf(nodeId: number, listener: "pico" | "durableStreams" | "admin" = "pico"): string {
    const { process, ports } = this.cluster.node(nodeId);
    return `${process.scheme}://127.0.0.1:${ports[listener]}`;
  }

  async add(): Promise<void> {
    this.ids = [...this.ids, await this.cluster.addNode(WAIT_MS_MAX)];
  }

  /** The node's process must have exited. */
  async restart(nodeId: number): Promise<void> {
    await this.cluster.spawn(nodeId).ready(WAIT_MS_MAX);
  }

  async remove(nodeId: number): Promise<void> {
    await this.#askAbout(nodeId, "DELETE", `/admin/nodes/${nodeId}`);
    this.ids = this.ids.filter((id) => id !== nodeId);
  }

  async setSlots(nodeId: number, slots: number): Promise<void> {
    await this.#askAbout(nodeId, "POST", `/admin/nodes/${nodeId}`, { slots });
  }

  untilDrained(nodeId: number): Promise<void> {
    return this.#until(`node ${nodeId} is drained`, nodeId, ({ openingCount }) => openingCount === 0);
  }

  untilRecovered(nodeId: number): Promise<void> {
    return this.#until(`node ${nodeId} is recovered by the others`, nodeId, ({ state }) => state === "ended");
  }

  #until(what: string, nodeId: number, condition: (node: ListedNode) => boolean): Promise<void> {
    const check = async (): Promise<boolean> => {
      const nodes: readonly ListedNode[] = JSON.parse(await this.#askAbout(nodeId, "GET", "/admin/nodes")).nodes;
      return nodes.some((node) => node.nodeId === nodeId && condition(node));
    };
    return eventually(what, check, WAIT_MS_MAX, POLL_MS);
  }

  /** Sends the request to another node than `nodeId`, which may be down. Returns the response's body. */
  async #askAbout(nodeId: number, method: string, path: string, document?: object): Promise<string> {
    const [otherId = nodeId] = this.ids.filter((id) => id !== nodeId);
    const headers = { "content-type": "application/json", ...(this.token === undefined ? {} : { authorization: `Bearer ${this.token}` }) };
    let text = "";
    const isAccepted = async (): Promise<boolean> => {
      const response = await fetch(this.urlOf(otherId, "admin") + path, { method, headers, body: JSON.stringify(document) });
      text = await response.text();
      return response.ok;
    };
    await eventually(() => `node ${otherId} accepts ${method} ${path}: ${text}`, isAccepted, WAIT_MS_MAX, POLL_MS);
    return text;
  }
}
