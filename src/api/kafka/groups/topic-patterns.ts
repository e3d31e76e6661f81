/** Finds the topics that match a consumer's pattern. The syntax is RE2's, as in Kafka, and a match takes linear time. */
import type { RE2JS } from "re2js";
import type { Job } from "../../../lib/async/work-queue.ts";
import { messageOf } from "../../../lib/errors.ts";
import { onOwnershipEvent } from "../../../metadata/log/ownership-events.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { listTopics } from "../cluster/topic-lookup.ts";
import type { KafkaContext } from "../handler.ts";
import { streamNameOf } from "../topic-names.ts";
import { KafkaError } from "../wire/errors.ts";

/** In characters, and in instructions once it is compiled. */
const PATTERN_SIZE_MAX = 2000;
const ESTIMATED_SIZE_MAX = 20_000;
const TURN_TOPICS = 32;
/** A scan that has started may hold 8 MiB of the engine's states. */
const INTERLEAVED_SCANS_MAX = 8;
const CACHED_PATTERNS_MAX = 1000;
/** While streams come and go, a pattern is matched again at most this often. */
const REFRESH_MS = 2000;

export class TopicPatterns {
  /** By the token's scope and the pattern. */
  readonly #matches = new Map<string, Promise<readonly string[]>>();
  #clearedAtMs = Number.NEGATIVE_INFINITY;
  #isOutdated = false;
  #scanCount = 0;

  constructor(private readonly context: KafkaContext) {
    onOwnershipEvent(context.metadata, (event) => {
      this.#isOutdated ||= event.type === "layout_changed" && event.name.startsWith("/");
    });
  }

  /** Returns the absolute names of the matches that the token covers. Rejects with `INVALID_REGULAR_EXPRESSION`. */
  async match(pattern: string, grant: Grant | null): Promise<readonly string[]> {
    checkCompileCost(pattern);
    const { RE2JS: engine } = await import("re2js");
    const nowMs = this.context.clock.monotonicMs();
    if (this.#matches.size > CACHED_PATTERNS_MAX || (this.#isOutdated && nowMs >= this.#clearedAtMs + REFRESH_MS)) {
      this.#matches.clear();
      [this.#clearedAtMs, this.#isOutdated] = [nowMs, false];
    }
    const key = JSON.stringify([grant?.scope, pattern]);
    const matches = this.#matches.get(key) ?? this.context.work.run("pattern", this.#scan(engine, pattern, grant));
    this.#matches.set(key, matches);
    return matches;
  }

  *#scan(engine: typeof RE2JS, pattern: string, grant: Grant | null): Job<string[]> {
    const compiled = compile(engine, pattern);
    const { topics, isComplete } = yield* listTopics(this.context.metadata.view, grant);
    if (!isComplete)
      this.context.notices.warn("a Kafka consumer's pattern saw only the first topics; narrow its token's scope", { pattern });
    const names: string[] = [];
    this.#scanCount += 1;
    for (const [at, topic] of topics.entries()) {
      if (compiled.testExact(topic)) names.push(streamNameOf(topic, grant));
      // A promise sends the job to the back of its lane, so that a slow pattern does not hold up the others.
      yield at % TURN_TOPICS === 0 && this.#scanCount < INTERLEAVED_SCANS_MAX ? Promise.resolve() : undefined;
    }
    this.#scanCount -= 1;
    return names;
  }
}

/** Compiling cannot be interrupted. It writes out each counted repetition, and folds the case of each character in a class. */
function checkCompileCost(pattern: string): void {
  if (pattern.length > PATTERN_SIZE_MAX) throw invalidPattern(pattern, `it has more than ${PATTERN_SIZE_MAX} characters`);
  if (/[^ -~]|\\[pP]|\\x\{/.test(pattern)) throw invalidPattern(pattern, "topic names are ASCII, so use classes such as [a-z] or \\w");
  let [ofGroups, ofCharacters] = [1, 1];
  for (const [, groupEnd, min, max] of pattern.matchAll(/(\)|\\E)?\{(\d+)(?:,(\d*))?\}/g)) {
    const count = Math.max(1, Number(max || min));
    if (groupEnd === undefined) ofCharacters = Math.max(ofCharacters, count);
    else ofGroups *= count;
  }
  if (pattern.length * ofGroups * ofCharacters > ESTIMATED_SIZE_MAX) throw invalidPattern(pattern, "its counts are too high; use * or +");
}

function compile(engine: typeof RE2JS, pattern: string): RE2JS {
  try {
    const compiled = engine.compile(pattern);
    if (compiled.programSize() <= PATTERN_SIZE_MAX) return compiled;
  } catch (error) {
    throw invalidPattern(pattern, messageOf(error));
  }
  throw invalidPattern(pattern, "it is too complex; shorten it, or subscribe by name");
}

function invalidPattern(pattern: string, problem: string): KafkaError {
  return new KafkaError("INVALID_REGULAR_EXPRESSION", `invalid topic pattern ${quoteInput(pattern)}: ${problem}`);
}
