/** What a search of a stream's data objects costs the node, beside `grep` on a plain file. */
import assert from "node:assert/strict";
import { fetchJson } from "../../lib/local-cluster.ts";
import { type ShopEvent, tallyOf } from "../events.ts";
import type { Row, Work } from "../row.ts";
import { EVENT_COUNT, RARE_CENTS } from "./floors.ts";

interface Page {
  readonly records: readonly { readonly body: string }[];
  readonly next: string | null;
}

const GREP: Work = {
  name: "grep",
  size: EVENT_COUNT,
  async run(trial) {
    const [first] = trial.events;
    const { cpuSeconds } = await trial.project.run(["grep", "-F", `${first?.id}`, await trial.file()]);
    await trial.checkOutput(trial.events.slice(0, 1));
    return { units: trial.size, clientSeconds: 0, serverSeconds: cpuSeconds, requests: 0 };
  },
};

export const SEARCH_ROWS: readonly Row[] = [
  searchRow(
    "key",
    ({ customer }) => customer,
    (event, first) => event.customer === first.customer,
  ),
  searchRow(
    "text",
    ({ id }) => id,
    (event, first) => event.id === first.id,
  ),
  searchRow(
    "where",
    () => `.cents > ${RARE_CENTS}`,
    ({ cents }) => cents > RARE_CENTS,
  ),
];

/** Both functions get the first event, from which the term may be taken. */
function searchRow(parameter: string, termOf: (first: ShopEvent) => string, isMatch: (event: ShopEvent, first: ShopEvent) => boolean): Row {
  return {
    name: `HTTP: a search with ${parameter}`,
    unit: "event",
    size: EVENT_COUNT,
    measure: "server µs",
    needsNewNode: true,
    floor: GREP,
    async run(trial) {
      const [first] = trial.events;
      assert(first !== undefined);
      await trial.fillStream();
      await trial.node.stop();
      await trial.node.resume();
      const url = `${trial.node.url()}/_sys/search/${trial.name}?${parameter}=${encodeURIComponent(termOf(first))}`;
      // The first search of a node mostly compiles code.
      await search(url);
      let found: ShopEvent[] = [];
      const cost = await trial.measure(async () => {
        found = await search(url);
      });
      trial.check(
        tallyOf(found),
        trial.events.filter((event) => isMatch(event, first)),
      );
      return cost;
    },
  };
}

async function search(url: string): Promise<ShopEvent[]> {
  const found: ShopEvent[] = [];
  for (let cursor: string | null = ""; cursor !== null; ) {
    const page: Page = await fetchJson(`${url}&cursor=${cursor}`);
    found.push(...page.records.map(({ body }) => JSON.parse(body)));
    cursor = page.next;
  }
  return found;
}
