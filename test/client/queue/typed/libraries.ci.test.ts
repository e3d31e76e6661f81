/** Runs the same jobs with the schemas of each library. */
import { describe, expect, spyOn, test } from "bun:test";
import { type } from "arktype";
import * as v from "valibot";
import * as yup from "yup";
import { z } from "zod";
import { deadErrors, QUIETLY, useSharedNode } from "./shared-node.ts";

const { client, newQueue } = useSharedNode();

function fail(): never {
  throw new Error("broken");
}

const LIBRARIES = {
  zod: {
    mail: z.object({ to: z.email() }),
    doubled: z.number().transform((number) => number * 2),
    lists: z.object({ numbers: z.array(z.number()) }),
    date: z.date(),
    nothing: z.void(),
    throwing: z.number().transform(fail),
  },
  valibot: {
    mail: v.object({ to: v.pipe(v.string(), v.email()) }),
    doubled: v.pipe(
      v.number(),
      v.transform((number) => number * 2),
    ),
    lists: v.object({ numbers: v.array(v.number()) }),
    date: v.date(),
    nothing: v.void(),
    throwing: v.pipe(v.number(), v.transform(fail)),
  },
  arktype: {
    mail: type({ to: "string.email" }),
    doubled: type("number").pipe((number) => number * 2),
    lists: type({ numbers: "number[]" }),
    date: type("Date"),
    nothing: type("undefined"),
    throwing: type("number").pipe(fail),
  },
  Yup: {
    mail: yup.object({ to: yup.string().email().required() }),
    doubled: yup.number().transform((number) => number * 2),
    lists: yup.object({ numbers: yup.array(yup.number().strict()) }),
    date: yup.date().strict(),
    nothing: yup.mixed().oneOf([undefined]),
    throwing: yup.number().transform(fail),
  },
};

describe.each(Object.entries(LIBRARIES))("with %s", (_library, { mail, doubled, lists, date, nothing, throwing }) => {
  test("each value is stored as it was given, and transformed once by its reader", async () => {
    const queue = await newQueue({ body: doubled, result: doubled, progress: doubled, signals: { go: doubled } });
    const job = queue.job(await queue.send(1));
    await job.signal("go", 10);
    const seen: unknown[] = [];
    await queue.work(async (message) => {
      seen.push(message.json(), message.data, await message.waitFor("go", 60_000));
      await message.report(100);
      return 1000;
    }, QUIETLY);
    seen.push(await job.result({ onProgress: (report) => seen.push(report) }));
    expect(seen).toEqual([1, 2, 20, 200, 2000]);
  });

  test("an invalid body is rejected by its sender, and names the member", async () => {
    const queue = await newQueue({ body: mail });
    const message = expect.stringMatching(`^invalid body in queue ${queue.name}: to: .*email`);
    await expect(queue.send({ to: "nobody" })).rejects.toMatchObject({ code: "bad_request", message });
    expect((await queue.describe()).ready).toBe(0);
  });

  test("the dead letter of an invalid body has three issues and no stack", async () => {
    const queue = await newQueue({ body: lists });
    await client()
      .queue(queue.name)
      .send({ numbers: ["a", "b", "c", "d", "e"] });
    await queue.work(fail, QUIETLY);
    const issues = [0, 1, 2].map((index) => `numbers\\.${index}: [^;\\n]+; `).join("");
    expect(await deadErrors(queue)).toEqual([expect.stringMatching(`^invalid body in queue ${queue.name}: ${issues}and 2 more$`)]);
  });

  test("a schema that rejects the JSON of a valid value fails at the sender, with the remedy", async () => {
    const queue = await newQueue({ body: date });
    await expect(queue.send(new Date())).rejects.toThrow("the value is sent as JSON, so its schema must accept that form");
  });

  test("a handler that returns nothing satisfies a schema of undefined", async () => {
    const queue = await newQueue({ body: doubled, result: nothing });
    const ref = await queue.send(1);
    await queue.work(() => {}, QUIETLY);
    expect(await queue.job(ref).result()).toBeUndefined();
  });

  test("a schema that throws fails the send", async () => {
    const queue = await newQueue({ body: throwing });
    await expect(queue.send(1)).rejects.toMatchObject({ code: "bad_request", message: expect.stringContaining("has thrown") });
  });
});

test.each([
  ["zod", z.number().refine(async () => true)],
  [
    "valibot",
    v.pipeAsync(
      v.number(),
      v.checkAsync(async () => true),
    ),
  ],
])("an asynchronous schema of %s is rejected by senders and workers", async (_library, body) => {
  using _warnings = spyOn(console, "warn").mockImplementation(() => {});
  const queue = await newQueue({ body });
  const message = expect.stringContaining(`cannot check the body in queue ${queue.name}: its schema is asynchronous`);
  await expect(queue.send(1)).rejects.toMatchObject({ code: "bad_request", message });
  await client().queue(queue.name).send(1);
  await queue.work(fail, QUIETLY);
  expect(await deadErrors(queue)).toEqual([message]);
});

test("defineQueue warns of each schema that is always asynchronous, and of no other", async () => {
  using warn = spyOn(console, "warn").mockImplementation(() => {});
  const { name } = await newQueue({
    body: yup.object(),
    result: z.preprocess(fail, z.string()),
    progress: v.objectAsync({}),
    signals: { go: v.objectAsync({}) },
  });
  expect(warn.mock.calls.flat()).toEqual([
    expect.stringMatching(`^the schema of the progress in queue ${name} is asynchronous, .*; use a synchronous schema`),
    expect.stringMatching(`^the schema of the signal "go" in queue ${name} is asynchronous`),
  ]);
});

test("a schema of Yup with an asynchronous test fails the send, and names the cause", async () => {
  const queue = await newQueue({ body: yup.number().test(async () => true) });
  await expect(queue.send(1)).rejects.toMatchObject({ code: "bad_request", message: expect.stringContaining("returned a Promise") });
});

test("an issue that quotes a long value is cut", async () => {
  const queue = await newQueue({ body: v.number() });
  const error = await queue.send("x".repeat(100_000)).catch((reason) => reason);
  expect(error.message).toMatch(/^invalid body .{200,240}\.\.\.$/);
});
