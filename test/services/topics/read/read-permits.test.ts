import { expect, mock, test } from "bun:test";
import { PERMIT_MS_MAX, ReadPermits } from "../../../../src/services/topics/read/read-permits.ts";
import { eventually } from "../../../support/eventually.ts";
import { ManualClock, quiet } from "../../../support/manual-clock.ts";

test("a read begins once an earlier one has succeeded, has failed or has taken too long", async () => {
  const clock = new ManualClock();
  const permits = new ReadPermits(clock, 1);
  const begun: PromiseWithResolvers<void>[] = [];
  const read = (): Promise<void> => {
    const page = Promise.withResolvers<void>();
    begun.push(page);
    return page.promise;
  };
  void Promise.allSettled(Array.from({ length: 5 }, () => permits.run(read)));
  const events = [() => {}, () => begun[0]?.resolve(), () => begun[1]?.reject(new Error("failed")), () => clock.advance(PERMIT_MS_MAX)];
  for (const [at, event] of events.entries()) {
    await event();
    await eventually(() => begun.length > at);
    await quiet();
    expect(begun).toHaveLength(at + 1);
  }
});

test("nothing is read for a client that has left while it waited", async () => {
  const permits = new ReadPermits(new ManualClock(), 1);
  void permits.run(() => new Promise(() => {}));
  const client = new AbortController();
  const read = mock(async () => {});
  const waiting = permits.run(read, client.signal);
  client.abort();
  await expect(waiting).rejects.toMatchObject({ code: "unavailable" });
  expect(read).not.toHaveBeenCalled();
});
