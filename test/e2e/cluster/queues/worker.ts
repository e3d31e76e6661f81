/**
 * A worker process of the chaos test. It works off each queue named and those of workflows, parents, children and conversations, and
 * appends what it sees to files that all workers share.
 *
 *   bun test/e2e/cluster/queues/worker.ts URL FILE FLOW_FILE FAMILY_FILE CHAT_FILE QUEUE...
 */
import { appendFileSync } from "node:fs";
import { type Fetch, PermanentError, PicoClient, type QueueMessage } from "../../../../src/client/index.ts";
import { CHAT_QUEUE, type ChatEvent, type ChatMessage, runChat } from "./chats.ts";
import { CHILD_QUEUE, type Child, PARENT_QUEUE, runChild, runParent } from "./family.ts";
import { FLOW_QUEUE, type FlowEvent, runFlow } from "./flow.ts";
import { type Entry, isPoison, type Job } from "./job-check.ts";

const SLOW_MS = 3000;

const [url = "", path = "", flowPath = "", familyPath = "", chatPath = "", ...queues] = process.argv.slice(2);
const unsettled = new Map<string, Entry>();
const record = (entry: Entry) => appendFileSync(path, `${JSON.stringify(entry)}\n`);
const recordFlow = (event: FlowEvent) => appendFileSync(flowPath, `${JSON.stringify(event)}\n`);
const recordFamily = (event: FlowEvent) => appendFileSync(familyPath, `${JSON.stringify(event)}\n`);
const recordChat = (event: ChatEvent) => appendFileSync(chatPath, `${JSON.stringify(event)}\n`);

/** Records the acknowledgements that the server confirms. */
const watched: Fetch = async (target, init) => {
  const response = await fetch(target, init);
  if (!response.ok || !/\/(receive|settle)$/.test(String(target))) return response;
  const text = await response.text();
  const { ack = [] }: { ack?: string[] } = JSON.parse(new TextDecoder().decode(init.body));
  const { stale = [] }: { stale?: string[] } = JSON.parse(text);
  for (const receipt of ack) {
    const entry = unsettled.get(receipt);
    if (entry !== undefined && !stale.includes(receipt)) record({ ...entry, event: "acknowledged" });
    unsettled.delete(receipt);
  }
  return new Response(text, response);
};

async function handle(queue: string, message: QueueMessage<Job>): Promise<Job> {
  const entry = { ...message.json(), queue, label: message.label, attempt: message.attempt, event: "started" } as const;
  record(entry);
  if (isPoison(entry)) throw new PermanentError("poison");
  if (Math.random() < 0.05) throw new Error("flaky");
  // A slow job outlasts its lease, unless that is extended.
  await Bun.sleep(Math.random() < 0.005 ? SLOW_MS : 5 * Math.random());
  record({ ...entry, event: "finished" });
  unsettled.set(message.receipt, entry);
  return message.json();
}

const stopping = new AbortController();
process.on("SIGTERM", () => stopping.abort());
const client = new PicoClient({ url, seams: { fetch: watched } });
const options = { concurrency: 8, signal: stopping.signal, onError: () => {} };
const children = client.queue<Child>(CHILD_QUEUE);
await Promise.all([
  ...queues.map((queue) => client.queue<Job>(queue).work((message) => handle(queue, message), options)),
  client.queue<string>(FLOW_QUEUE).work((message) => runFlow(message, recordFlow), options),
  client.queue<string>(PARENT_QUEUE).work((message) => runParent(message, children, recordFamily), options),
  children.work(runChild, options),
  client.queue<ChatMessage>(CHAT_QUEUE).work((message) => runChat(message, recordChat), options),
]);
