/**
 * Makes in-process nodes read every record whose body starts with "-" as a gap. Hidden records still count against the limits of a
 * page, so readers also meet pages that are empty without being up to date.
 */
import { spyOn } from "bun:test";
import { Engine } from "../../src/engine/engine.ts";
import { PageBuilder } from "../../src/engine/read/page-builder.ts";
import { StreamSession } from "../../src/services/streams/sessions/session.ts";
import { withGaps } from "../engine/records/record-fixtures.ts";

const HYPHEN = 0x2d;

export function hideRecords(): Disposable {
  const { read } = Engine.prototype;
  const { info } = StreamSession.prototype;
  const reads = spyOn(Engine.prototype, "read").mockImplementation(async function (this: Engine, entry, bounds) {
    const stored = await read.call(this, entry, { ...bounds, wrappedCodecs: undefined });
    const page = new PageBuilder(bounds.from, stored.next, bounds.recordsMax, bounds.bytesMax);
    for (const { batch, to } of stored.slices) {
      for (const sparse of withGaps([batch], (offset) => batch.record(offset).body?.[0] !== HYPHEN)) {
        if (page.next < Math.min(to, sparse.endOffset)) page.take(sparse, to);
      }
    }
    return page;
  });
  const infos = spyOn(StreamSession.prototype, "info").mockImplementation(function (this: StreamSession) {
    return { ...info.call(this), mayHaveGaps: true };
  });
  return {
    [Symbol.dispose]() {
      reads.mockRestore();
      infos.mockRestore();
    },
  };
}
