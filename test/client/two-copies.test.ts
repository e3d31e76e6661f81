/** A program may load the client twice: as ES modules and as CommonJS, or from `picomq` and from `picomq-client`. */
import { beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import * as entry from "../../src/client/index.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";
import { ScriptedQueue } from "./queue/scripted-queue.ts";

type Client = typeof entry;

const client: Client = entry;

const ERRORS = {
  JobError: (copy: Client) => new copy.JobError({ type: "dead", error: "failed" }),
  JobWarning: (copy: Client) => new copy.JobWarning("cancelled"),
  PermanentError: (copy: Client) => new copy.PermanentError("invalid"),
  RetryLaterError: (copy: Client) => new copy.RetryLaterError("busy", 7000),
  SnoozeError: (copy: Client) => new copy.SnoozeError(5000),
  StepError: (copy: Client) => new copy.StepError("ship", { attempt: 1, error: { name: "Error", message: "failed" } }),
  StreamError: (copy: Client) => new copy.StreamError("closed", "the stream is closed"),
};
const NAMES = Object.keys(ERRORS) as (keyof typeof ERRORS)[];

let other: Client;

beforeAll(async () => {
  await using folder = await makeTemporaryFolder();
  // Minified, because a bundler may also rename the classes.
  await Bun.build({ entrypoints: [join(import.meta.dir, "../../src/client/index.ts")], outdir: folder.path, minify: true });
  other = await import(join(folder.path, "index.js"));
});

describe("instanceof", () => {
  test("is tested for every exported error class", () => {
    const classes = Object.entries(client).filter(([, value]) => value.prototype instanceof Error);
    expect(classes.map(([name]) => name).sort()).toEqual(NAMES);
  });

  test.each(NAMES)("holds for a %s of the other copy, and for no other class", (name) => {
    expect(other[name]).not.toBe(client[name]);
    expect(NAMES.filter((each) => ERRORS[name](other) instanceof client[each])).toEqual([name]);
    expect(NAMES.filter((each) => ERRORS[name](client) instanceof other[each])).toEqual([name]);
  });

  test.each(NAMES)("marks a %s with the symbol that copies of other versions use", (name) => {
    const brand = Symbol.for(`picomq.${name}`);
    expect(brand in ERRORS[name](client)).toBe(true);
    expect({ [brand]: true } instanceof client[name]).toBe(true);
  });

  test("tells a program's subclasses apart", () => {
    class InvalidAddress extends other.PermanentError {}
    class UnknownUser extends other.PermanentError {}
    expect(new InvalidAddress() instanceof client.PermanentError).toBe(true);
    expect(new InvalidAddress() instanceof InvalidAddress).toBe(true);
    expect(new InvalidAddress() instanceof UnknownUser).toBe(false);
    expect(new other.PermanentError() instanceof InvalidAddress).toBe(false);
  });

  test("is false for primitives, and for another library's error of the same name", () => {
    const values: unknown[] = [null, undefined, "PermanentError", 1, Object.assign(new Error(), { name: "PermanentError" })];
    expect(values.filter((value) => value instanceof client.PermanentError)).toEqual([]);
  });
});

test("isStreamError recognizes an error of the other copy", () => {
  expect(client.isStreamError(ERRORS.StreamError(other), "closed")).toBe(true);
});

test.each([
  ["PermanentError", "reject 0.1"],
  ["RetryLaterError", "retry 0.1 7000"],
  ["SnoozeError", "snooze 0.1 5000"],
] as const)("a worker honours a %s of the other copy", async (name, outcome) => {
  const server = new ScriptedQueue().work(() => Promise.reject(ERRORS[name](other)));
  await server.deliver("0.1");
  expect(server.outcomes).toEqual([outcome]);
  await server.stop();
});
