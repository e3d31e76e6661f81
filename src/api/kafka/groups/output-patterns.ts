/**
 * Lets a consumer's pattern match the outputs of jobs. Most outputs have no stream, and so are not topics, until a reader follows their
 * queue. That happens in the background, and the consumer gets the topics with a later heartbeat.
 */
import type { RE2JS } from "re2js";
import type { Steps } from "../../../lib/async/work-queue.ts";
import { LruMap } from "../../../lib/collections/lru-map.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { toKafkaError } from "../error-mapping.ts";
import type { KafkaContext } from "../handler.ts";
import { topicNameOf } from "../topic-names.ts";

const CACHED_PATTERNS_MAX = 1000;
/**
 * The engine cannot tell whether a pattern matches any name with some prefix. So it tries these ends of names, each with a partition,
 * an offset and a time. They have every digit, for patterns that divide the jobs among several consumers.
 */
const SAMPLE_ENDS = Array.from("0123456789", (digit) => `${digit}-${digit}-1${digit.repeat(12)}`);

export type OutputPatternsDeps = Pick<KafkaContext, "queues" | "work" | "log" | "onInvariantBroken">;

interface Follower {
  /** The prefixes of all queues when the pattern was last tried. */
  tried: readonly string[];
  matching: readonly string[];
  isBusy: boolean;
}

export class OutputPatterns {
  /** By the token's scope and the pattern. */
  readonly #followers = new LruMap<string, Follower>(CACHED_PATTERNS_MAX);

  constructor(private readonly deps: OutputPatternsDeps) {}

  /** Call it for each heartbeat with a valid pattern. After a failure, the next heartbeat tries again. */
  follow(key: string, compile: () => RE2JS, grant: Grant | null): void {
    const prefixes = this.deps.queues.outputs.prefixes();
    if (prefixes.length === 0) return;
    const follower = this.#followers.get(key) ?? { tried: [], matching: [], isBusy: false };
    this.#followers.set(key, follower);
    if (follower.isBusy) return;
    follower.isBusy = true;
    this.#renew(follower, prefixes, compile, grant)
      .catch((error: unknown) => this.deps.log.debug("failed to follow the outputs of jobs", { error: toKafkaError(this.deps, error) }))
      .finally(() => {
        follower.isBusy = false;
      });
  }

  async #renew(follower: Follower, prefixes: readonly string[], compile: () => RE2JS, grant: Grant | null): Promise<void> {
    if (follower.tried !== prefixes) {
      follower.matching = await this.deps.work.run("topicScan", findMatching(follower, prefixes, compile, grant));
      follower.tried = prefixes;
    }
    await this.deps.queues.outputs.followPrefixes(follower.matching);
  }
}

/** Tries only the queues that are new to the follower. */
function* findMatching(earlier: Follower, prefixes: readonly string[], compile: () => RE2JS, grant: Grant | null): Steps<string[]> {
  const pattern = compile();
  const tried = new Set(earlier.tried);
  const matched = new Set(earlier.matching);
  const matching: string[] = [];
  for (const prefix of prefixes) {
    if (tried.has(prefix) ? matched.has(prefix) : canMatchUnder(pattern, prefix, grant)) matching.push(prefix);
    yield;
  }
  return matching;
}

function canMatchUnder(pattern: RE2JS, prefix: string, grant: Grant | null): boolean {
  const topicPrefix = grant === null || grant.allowsUnder("read", prefix) ? topicNameOf(prefix, grant) : null;
  if (topicPrefix === null) return false;
  // A pattern that spells out the prefix may be for particular jobs, which no sample would match.
  if (pattern.pattern().replaceAll("\\", "").includes(topicPrefix)) return true;
  return SAMPLE_ENDS.some((end) => pattern.testExact(topicPrefix + end));
}
