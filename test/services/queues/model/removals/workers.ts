/** Workers that take every job as soon as their queue lets them. So a job that waits is waiting for a slot, a key, a delay or its children. */
export class Workers {
  /** Every delivery so far, oldest first. */
  deliveries = [];
  #isStopped = false;
  readonly #polling = new Set();

  constructor(private readonly node) {}

  /** Starts to poll the queue, unless that is going on. A restart or a delete of the queue ends the polling. */
  poll(queue) {
    const key = `${this.node.core.metadata.view.streamByName(`queue ${queue}`).streamId} ${this.node.startCount}`;
    if (this.#polling.has(key)) return;
    this.#polling.add(key);
    void this.#receive(queue).finally(() => this.#polling.delete(key));
  }

  stop() {
    this.#isStopped = true;
  }

  async #receive(queue) {
    const { startCount } = this.node;
    while (!this.#isStopped && !this.node.isDown && this.node.startCount === startCount) {
      const { status, body } = await this.node.begin("POST", `/_sys/queues/${queue}/receive`, { max: 1, waitMs: 20_000 });
      if (status !== 200) return;
      this.deliveries.push(...body.messages);
    }
  }
}
