import { expect, test } from "bun:test";
import { MemoryNode } from "../../support/memory-node.ts";

test("a request that overlaps the delete of its queue succeeds or gets 404", async () => {
  await using node = await MemoryNode.start({});
  const url = `${node.pico}/_sys/queues/jobs`;
  const failures = new Set();
  const poll = async (path) => {
    for (;;) {
      const response = await fetch(url + path);
      const text = await response.text();
      if (response.status === 404) return;
      if (!response.ok) return failures.add(`${path} ${text}`);
    }
  };
  for (let round = 0; round < 20; round++) {
    expect((await fetch(url, { method: "PUT" })).status).toBe(201);
    await fetch(`${node.pico}/jobs`, { method: "POST", body: "a" });
    const polls = ["", "", "/messages", "/messages?state=dead", "/schedules"].map(poll);
    expect((await fetch(url, { method: "DELETE" })).ok).toBe(true);
    await Promise.all(polls);
  }
  expect([...failures]).toEqual([]);
}, 120_000);
