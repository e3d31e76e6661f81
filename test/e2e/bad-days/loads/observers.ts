/** Prometheus and an open dashboard, which poll for the whole day. */
import type { Client } from "../client.ts";
import type { Observer } from "../plan.ts";

const POLL_MS = 2000;
const ROWS_SHOWN = 50;
const ADMIN_PATHS: Readonly<Record<Observer, readonly string[]>> = {
  metrics: ["/metrics"],
  dashboard: ["/admin/cluster", "/admin/nodes", "/admin/activity", "/admin/catalog"],
};

/** Rejects when the day ends. */
export async function observe(client: Client, observer: Observer): Promise<never> {
  for (;;) {
    // The next poll repeats a refused request.
    await Promise.all(ADMIN_PATHS[observer].map((path) => client.request("GET", client.node.adminUrl + path, { expected: [503] })));
    if (observer === "dashboard") {
      await describeFirstRows(client, "/_sys/queues");
      await describeFirstRows(client, "/_groups");
    }
    await Bun.sleep(POLL_MS);
  }
}

async function describeFirstRows(client: Client, collection: string): Promise<void> {
  const { items } = await client.json<{ items: string[] }>("GET", `${collection}?limit=${ROWS_SHOWN}`);
  await Promise.all(items.map((name) => client.request("GET", `${collection}/${name}`, { expected: [404] })));
}
