/**
 * Prints the TypeScript client's outbox statement for the jobs on stdin, for `clients/python/tests/test_outbox.py`. Both are JSON.
 *
 *   bun test/e2e/python/outbox-peer.ts QUEUE
 */
import { PicoClient } from "../../../src/client/index.ts";

const [name = ""] = process.argv.slice(2);
const client = new PicoClient({
  url: "http://127.0.0.1:4437",
  tracing: { inject: (headers) => Object.assign(headers, { trace: "injected" }) },
});
console.log(JSON.stringify(client.queue(name).outboxBatchStatement(await Bun.stdin.json())));
