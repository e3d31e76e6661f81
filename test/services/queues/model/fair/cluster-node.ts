/** Three nodes in the place of a session's one. They cannot skip hours, so no lease or delay ends by itself. */
import { Nodes } from "../cluster/nodes.ts";

const NODE_COUNT = 3;

export class ClusterNode {
  failingAppends = null;
  readonly #nodes = new Nodes();
  #requestCount = 0;

  get clock() {
    return this.#nodes.byId(1).clock;
  }

  get startCount() {
    return this.#nodes.byId(1).startCount;
  }

  get version() {
    return this.#all.map(({ version }) => version).join();
  }

  get commandCount() {
    return Math.max(...this.#all.map(({ commandCount }) => commandCount));
  }

  get #all() {
    return Array.from({ length: NODE_COUNT }, (_, index) => this.#nodes.byId(index + 1));
  }

  start() {
    return this.#nodes.start();
  }

  crash() {
    this.#nodes.crash();
  }

  setMemoryLevel(level) {
    this.#nodes.setMemoryLevel(level);
  }

  unload() {
    return this.#nodes.unload();
  }

  settle() {
    return this.#nodes.pass(0);
  }

  jump(durationMs) {
    return this.#nodes.pass(durationMs);
  }

  storedSteps() {
    return this.#nodes.byId(1).storedSteps();
  }

  /** The nodes take turns, as behind a load balancer. So a queue and its source also get different owners. */
  request(method, path, body = undefined, headers = {}) {
    this.#requestCount += 1;
    return this.#nodes.request(method, path, body, (this.#requestCount % NODE_COUNT) + 1, headers);
  }

  failOverQueue(name) {
    return this.#nodes.failOver(this.#nodes.ownerIdOf(`queue ${name}`));
  }

  transferQueue(name) {
    const stream = `queue ${name}`;
    return this.#nodes.transfer(stream, (this.#nodes.ownerIdOf(stream) % NODE_COUNT) + 1);
  }
}
