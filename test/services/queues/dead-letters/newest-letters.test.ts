/** The list of dead letters with `order=newest` and `brief=true`. */
import { expect, test } from "bun:test";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";

async function addLetters(queue: JobRequests, jobs: readonly object[]): Promise<string[]> {
  const refs: string[] = [];
  for (const job of jobs) refs.push(await queue.post(job));
  while ((await queue.describe()).ready > 0) await queue.rejectAll();
  return refs;
}

/** Returns the references of each page. */
async function pagesOf(queue: JobRequests, query: string): Promise<string[][]> {
  const pages: string[][] = [];
  for (let cursor = ""; cursor !== undefined; ) {
    const { messages, next } = await queue.call("GET", `/messages?state=dead&${query}&cursor=${cursor}`);
    pages.push(messages.map(({ ref }) => ref));
    cursor = next;
  }
  return pages;
}

test.each([1, 3])("the pages are full, and reverse the usual list, with %d partitions of letters", async (partitions) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await fetch(`${queue.node.url}/letters`, { method: "PUT", headers: { "Pico-Partitions": String(partitions) } });
  await queue.call("PATCH", "", { deadLetters: "/letters" });
  const refs = await addLetters(
    queue,
    Array.from({ length: 24 }, (_, at) => ({ key: `key-${at}`, body: at % 2 ? "odd" : "even" })),
  );
  for (const at of [0, 19, 20, 23]) await queue.cancel(refs[at]);
  const pages = await pagesOf(queue, "order=newest&limit=6");
  expect(pages.map(({ length }) => length)).toEqual([6, 6, 6, 2]);
  expect(pages.flat()).toEqual((await pagesOf(queue, "limit=100")).flat().reverse());
  expect((await pagesOf(queue, "order=newest&limit=3&text=odd")).flat()).toEqual((await pagesOf(queue, "text=odd")).flat().reverse());
});

test("large letters take several pages, which leave none out", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const refs = await addLetters(
    queue,
    Array.from({ length: 18 }, (_, at) => ({ body: "x".repeat(at % 3 === 0 ? 1 : 800_000) })),
  );
  const pages = await pagesOf(queue, "order=newest&brief=true");
  expect(pages.length).toBeGreaterThan(1);
  expect(pages.flat()).toEqual(refs.toReversed());
});

test("a brief letter has what a redrive needs, but no body and no headers", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const [ref] = await addLetters(queue, [{ key: "anna", priority: 3 }]);
  const { headers: _, ...letter } = await queue.job(ref);
  expect(await queue.call("GET", "/messages?state=dead&order=newest&brief=true")).toEqual({
    messages: [{ ...letter, body: null }],
    order: "newest",
  });
});
