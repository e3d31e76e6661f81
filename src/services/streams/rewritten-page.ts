/** Copies of a page in which some records are replaced, for a reader who may not see all that is stored. */
import type { PageSlice } from "../../engine/read/page-builder.ts";
import type { StoredRecord } from "../../engine/records/record.ts";
import { encodeRecordBatch } from "../../engine/records/record-batch.ts";
import { RecordBatchView } from "../../engine/records/record-batch-view.ts";
import { ByteWriter } from "../../lib/bytes.ts";
import type { ReadPage } from "./stream-service.ts";

/** Returns the same object if the record stays as it is. It changes only the body and the values of headers. */
export type RecordRewrite = (record: StoredRecord) => StoredRecord;

/** The part of a topic's page that a copy changes. */
interface TopicPage {
  readonly records: readonly { readonly record: StoredRecord }[];
  readonly sizeBytes: number;
}

export class PageRewriter {
  /** Live readers share a page and its encodings, so they share its copy too. */
  readonly #pages = new WeakMap<ReadPage, ReadPage>();
  readonly #topicPages = new WeakMap<TopicPage, TopicPage>();

  /** The records of a batch are not decoded if `mayChange` returns false. */
  constructor(
    private readonly rewrite: RecordRewrite,
    private readonly mayChange: (batch: RecordBatchView) => boolean = () => true,
  ) {}

  /** Returns the same object if no record changes. */
  page(page: ReadPage): ReadPage {
    return this.#pages.getOrInsertComputed(page, () => this.#copyPage(page));
  }

  topicPage<Page extends TopicPage>(page: Page): Page {
    return this.#topicPages.getOrInsertComputed(page, () => this.#copyTopicPage(page)) as Page;
  }

  #copyPage(page: ReadPage): ReadPage {
    let isChanged = false;
    let { sizeBytes } = page;
    const slices = page.slices.flatMap((slice) => {
      const { batch } = slice;
      // A wrapped batch comes from a Kafka producer, and never from a queue.
      if (batch.wrapped !== null || !this.mayChange(batch)) return slice;
      const parts: PageSlice[] = [];
      let unchanged: PageSlice | null = null;
      for (const record of recordsIn(slice)) {
        const shown = this.rewrite(record);
        if (shown === record) {
          const from: number = unchanged?.from ?? record.offset;
          unchanged = { batch, from, to: record.offset + 1 };
          continue;
        }
        if (unchanged !== null) parts.push(unchanged);
        parts.push(toSlice(shown));
        unchanged = null;
        isChanged = true;
        sizeBytes += valueBytesOf(shown) - valueBytesOf(record);
      }
      return unchanged === null ? parts : [...parts, unchanged];
    });
    return isChanged ? { ...page, slices, sizeBytes } : page;
  }

  #copyTopicPage(page: TopicPage): TopicPage {
    let isChanged = false;
    let { sizeBytes } = page;
    const records = page.records.map((item) => {
      const shown = this.rewrite(item.record);
      if (shown === item.record) return item;
      isChanged = true;
      sizeBytes += valueBytesOf(shown) - valueBytesOf(item.record);
      return { ...item, record: shown };
    });
    return isChanged ? { ...page, records, sizeBytes } : page;
  }
}

function recordsIn({ batch, from, to }: PageSlice): StoredRecord[] {
  const cursor = batch.cursorAt(from);
  const records = [cursor.record()];
  while (cursor.offset + 1 < to && cursor.next()) records.push(cursor.record());
  return records;
}

function valueBytesOf({ body, headers }: StoredRecord): number {
  return headers.reduce((sum, { value }) => sum + (value?.length ?? 0), body?.length ?? 0);
}

function toSlice(record: StoredRecord): PageSlice {
  const out = new ByteWriter();
  encodeRecordBatch(out, record.offset, record.timestampMs, [record]);
  return { batch: new RecordBatchView(out.written()), from: record.offset, to: record.offset + 1 };
}
