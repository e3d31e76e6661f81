/** The routes of one queue, natively and through SQS. */
import { fail } from "./difference.ts";

export class QueueApi {
  constructor(
    readonly node,
    readonly name: string,
  ) {}

  get arn() {
    return `arn:aws:sqs:us-east-1:000000000000:${this.name}`;
  }

  async call(method, path, body = undefined) {
    return succeeded(`${method} ${path.split("/")[1] ?? ""}`, await this.node.request(method, `/_sys/queues/${this.name}${path}`, body));
  }

  async sqs(action, input = {}) {
    const headers = { "content-type": "application/x-amz-json-1.0", "x-amz-target": `AmazonSQS.${action}` };
    const queue = action === "StartMessageMoveTask" ? {} : { QueueUrl: `http://127.0.0.1/000000000000/${this.name}` };
    return succeeded(action, await this.node.request("POST", "/", { ...queue, ...input }, headers, "sqs"));
  }

  /** Small pages make the list use its cursor. */
  async list(state) {
    const jobs = [];
    for (let cursor = ""; cursor !== undefined; ) {
      const page = await this.call("GET", `/messages?state=${state}&limit=3&cursor=${encodeURIComponent(cursor)}`);
      jobs.push(...page.messages);
      cursor = page.next;
    }
    return jobs;
  }
}

/** Returns the body. */
export function succeeded(request, { status, body }) {
  if (status >= 300) fail(`${request} succeeds`, `got ${status} ${JSON.stringify(body)}`);
  return body;
}
