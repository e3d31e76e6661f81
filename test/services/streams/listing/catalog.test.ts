import { expect, test } from "bun:test";
import type { TextMatcher } from "../../../../src/domain/auth/matcher.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import type { View } from "../../../../src/metadata/state/view.ts";
import { NameIndex } from "../../../../src/metadata/tables/name-index.ts";
import {
  type CatalogPage,
  type CatalogRequest,
  FOLDER_COUNT_MAX,
  SCANNED_NAMES_MAX,
  scanCatalog,
} from "../../../../src/services/streams/listing/catalog.ts";
import type { OutputSource } from "../../../../src/services/streams/listing/output-cursor.ts";
import { fakeService } from "../../../support/fake-service.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";

const EVERYTHING: CatalogRequest = { allowed: [{ prefix: "" }], prefix: "/", search: "", hasFolders: false, after: null, limit: 100 };

const NO_QUEUES = fakeService<OutputSource>("outputs", { listedPrefixes: () => [] });

/** A view that has only the names of some streams. */
function viewOf(names: readonly string[]): View {
  const index = new NameIndex();
  for (const [streamId, name] of names.entries()) index.load(name, streamId);
  index.loaded();
  const listStreams = (prefix: string, after: string | null, limit: number) =>
    Array.from(index.idsFrom(prefix, after).take(limit), (streamId) => ({ streamId, name: names[streamId] }));
  return { listStreams, topics: { list: () => [] } } as unknown as View;
}

async function pagesOf(view: View, changes: Partial<CatalogRequest>): Promise<CatalogPage[]> {
  const pages: CatalogPage[] = [];
  const isHidden = ({ name }: { name: string }) => name.endsWith("hidden");
  do {
    const request = { ...EVERYTHING, ...changes, after: pages.at(-1)?.next ?? null };
    pages.push(await scanCatalog({ clock: systemClock, view, outputs: NO_QUEUES, isHidden }, request));
  } while (pages.at(-1)?.next !== null);
  return pages;
}

function rowsOf(pages: readonly CatalogPage[]): string[] {
  return pages.flatMap(({ items }) => items.map((item) => ("entry" in item ? item.entry.name : `${item.folder} (${item.count})`)));
}

const numbered = (prefix: string, count: number) => Array.from({ length: count }, (_, at) => prefix + String(at).padStart(6, "0"));

test.each([1, 2, 100])("groups names into folders, with %d per page", async (limit) => {
  const view = viewOf(["/a", "/a/", "/a/b/c", "/a/b/d", "/a/\u{10ffff}z", "/a0", "/one/deep/name", "/one/hidden", "/x/hidden"]);
  expect(rowsOf(await pagesOf(view, { hasFolders: true, limit }))).toEqual(["/a", "/a/ (4)", "/a0", "/one/deep/name"]);
  expect(rowsOf(await pagesOf(view, { hasFolders: true, limit, prefix: "/a/" }))).toEqual(["/a/", "/a/b/ (2)", "/a/\u{10ffff}z"]);
});

test("skips the rest of a large folder", async () => {
  const pages = await pagesOf(viewOf([...numbered("/big/", 5000), "/last"]), { hasFolders: true });
  expect(rowsOf(pages)).toEqual([`/big/ (${FOLDER_COUNT_MAX})`, "/last"]);
  expect(pages.map(({ scannedCount }) => scannedCount)).toEqual([FOLDER_COUNT_MAX + 1]);
});

test("searches 100,000 names in bounded calls that let other tasks run", async () => {
  const view = viewOf([...numbered("/Chat/", 99_999), "/z/chat/099998/copy"]);
  let turns = 0;
  let isDone = false;
  const takeTurn = () => {
    turns += 1;
    if (!isDone) systemClock.soon(takeTurn);
  };
  takeTurn();
  const pages = await pagesOf(view, { search: "cHAT/099998" });
  isDone = true;
  expect(rowsOf(pages)).toEqual(["/Chat/099998", "/z/chat/099998/copy"]);
  expect(pages.map(({ scannedCount }) => scannedCount)).toEqual(Array(4).fill(SCANNED_NAMES_MAX));
  expect(turns).toBeGreaterThan(100);
});

test("every page is the same as if the names outside the matchers did not exist", async () => {
  const random = new SeededRandom(1);
  const nameOf = () => `/${Array.from({ length: random.pick([1, 2, 3, 4]) }, () => random.pick(["a", "b", "/"])).join("")}`;
  for (let round = 0; round < 300; round++) {
    const names = [...new Set(Array.from({ length: 40 }, nameOf))];
    const matcherOf = (): TextMatcher => random.pick([{ exact: nameOf() }, { prefix: nameOf() }]);
    const allowed = Array.from({ length: random.pick([0, 1, 2, 5]) }, matcherOf);
    const visible = names.filter((name) => allowed.some((one) => ("exact" in one ? name === one.exact : name.startsWith(one.prefix))));
    const request = { prefix: random.pick(["/", "/a", "/a/"]), hasFolders: random.pick([true, false]), limit: random.pick([1, 3]) };
    const summarize = (pages: CatalogPage[]) => pages.map((page) => [rowsOf([page]), page.next, page.scannedCount]);
    expect(summarize(await pagesOf(viewOf(names), { ...request, allowed }))).toEqual(summarize(await pagesOf(viewOf(visible), request)));
  }
});
