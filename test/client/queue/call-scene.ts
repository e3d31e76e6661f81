/** A parent on a node in memory, and the queue of its children. */
import { eventually } from "../../support/eventually.ts";
import { Scene } from "./step-scene.ts";

export class CallScene extends Scene {
  get children() {
    return this.client.queue("children");
  }

  static async withParent(settings = {}, sendOptions = {}, childSettings = {}) {
    const scene = await new CallScene().start(settings, { output: true, ...sendOptions });
    await scene.children.create({ attemptsMax: 1, leaseMs: 600_000, ...childSettings });
    return scene;
  }

  deliver(handler, options = {}) {
    return super.deliver(handler, { sleepAfterMs: 0, ...options });
  }

  /** Runs the children that are waiting, and resolves once the parent knows of their ends. */
  async runChildren(handler = (child) => child.json()) {
    const stop = new AbortController();
    const working = this.children.work(handler, { signal: stop.signal, concurrency: 8, onError() {} });
    await eventually(async () => (await this.job.describe()).children.open === 0).finally(() => stop.abort());
    await working;
  }

  waitingChildren() {
    return Array.fromAsync(this.children.jobs({ state: "ready" }));
  }

  childrenCancelled() {
    return eventually(async () => (await this.children.describe()).ready === 0);
  }

  async callNames() {
    return (await this.job.steps({ calls: true })).filter(({ type }) => type === "call").map(({ name }) => name);
  }

  interceptSends(intercept) {
    this.intercept = (url, body, send) => (url.includes("?queue=children") ? intercept(body, send) : send());
  }
}

export const jobsOf = (...values) => values.map((value) => ({ value }));

export const refusal = (status, code) => Response.json({ error: code, message: `refused with ${code}` }, { status });
