/**
 * A black-box test suite for the Pico protocol: its cases know only the server's URL and settings.
 * Each case names the topics that it covers, and a topic without a case fails the run.
 */
import type { Credentials } from "../../support/security.ts";
import { PicoClient } from "./pico-client.ts";

const TOPICS = [
  "routes",
  "names",
  "query parameters",
  "value syntax",
  "response headers",
  "CORS",
  "errors and limits",
  "create",
  "expiry",
  "append",
  "producers",
  "match, close and trim",
  "read",
  "long poll",
  "SSE",
  "head, delete and list",
  "binary batches",
  "both protocols",
  "ownership",
  "examples",
] as const;

type Topic = (typeof TOPICS)[number];

export interface Target {
  readonly picoUrl: string;
  /** The Durable Streams listener for the same streams. If null, the cases that need it are skipped. */
  readonly durableStreamsUrl: string | null;
  readonly longPollSeconds: number;
  readonly sseSeconds: number;
  readonly requestBytesMax: number;
  readonly pageBytes: number;
  /** The node redirects requests for streams that it does not own. @default false */
  readonly isRedirecting?: boolean;
  /** The node under test owns none of the streams. @default false */
  readonly isNonOwner?: boolean;
  /** Set if the node uses TLS and requires a token. @default null */
  readonly credentials?: Credentials | null;
}

export interface CaseContext {
  readonly target: Target;
  readonly pico: PicoClient;
  /** Throws if the target has no such listener, so a case that uses it must set `needsDurableStreams`. */
  readonly durableStreams: PicoClient;
  /** Returns a unique stream name. */
  newName(): string;
}

export interface PicoCase {
  readonly topics: readonly Topic[];
  /** The behaviour and its condition. */
  readonly name: string;
  readonly needsDurableStreams?: boolean;
  /** If set, the case is skipped on a node that does not own the streams, for this reason. */
  readonly ownerOnlyReason?: string;
  run(context: CaseContext): Promise<void>;
}

export type CaseList = readonly PicoCase[];

export interface SuiteResult {
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
}

/** Thrown by a case whose set-up took so long that its result would mean nothing. The case then runs again. */
export class SlowMachineError extends Error {}

const ATTEMPTS_MAX = 10;
/** Cases that run concurrently. They spend most of their time waiting. */
const PARALLEL_MAX = 8;

export async function runSuite(target: Target, cases: CaseList): Promise<SuiteResult> {
  const runId = crypto.randomUUID().slice(0, 8);
  const isApplicable = (testCase: PicoCase) =>
    (testCase.needsDurableStreams !== true || target.durableStreamsUrl !== null) &&
    (testCase.ownerOnlyReason === undefined || target.isNonOwner !== true);
  const chosen = cases.filter(isApplicable);
  const failures: string[] = [];
  let nextIndex = 0;
  async function work(): Promise<void> {
    for (let index = nextIndex++; index < chosen.length; index = nextIndex++) {
      const testCase = chosen[index];
      if (testCase === undefined) return;
      const error = await runCase(target, testCase, `/suite/${runId}/${index}`);
      if (error !== null) failures.push(`${label(testCase)}\n    ${error.split("\n").slice(0, 12).join("\n    ")}`);
    }
  }
  await Promise.all(Array.from({ length: PARALLEL_MAX }, work));
  for (const failure of failures) console.log(`failed: ${failure}`);
  const missing = printTopics(chosen);
  const failed = failures.length + missing;
  return { passed: chosen.length - failures.length, failed, skipped: cases.length - chosen.length };
}

async function runCase(target: Target, testCase: PicoCase, prefix: string): Promise<string | null> {
  let names = 0;
  const context: CaseContext = {
    target,
    pico: new PicoClient(target.picoUrl, target.isRedirecting, target.credentials),
    get durableStreams() {
      if (target.durableStreamsUrl === null)
        throw new Error("the case uses the Durable Streams listener but does not set needsDurableStreams");
      return new PicoClient(target.durableStreamsUrl, target.isRedirecting, target.credentials);
    },
    newName: () => `${prefix}/${names++}`,
  };
  for (let attempt = 1; ; attempt++) {
    try {
      await testCase.run(context);
      return null;
    } catch (error) {
      if (error instanceof SlowMachineError && attempt < ATTEMPTS_MAX) continue;
      return error instanceof Error ? (error.stack ?? error.message) : String(error);
    }
  }
}

/** Prints the number of cases for each topic, and returns how many topics have none. */
function printTopics(cases: CaseList): number {
  let missing = 0;
  for (const topic of TOPICS) {
    const count = cases.filter(({ topics }) => topics.includes(topic)).length;
    console.log(`${topic}: ${count} cases`);
    if (count > 0) continue;
    missing += 1;
    console.log(`failed: topic "${topic}" has no case`);
  }
  return missing;
}

function label(testCase: PicoCase): string {
  return `[${testCase.topics.join("; ")}] ${testCase.name}`;
}
