/** Finds the topics that match a consumer's pattern. The syntax is RE2's, as in Kafka, and a match takes linear time. */

import type { RE2JS } from "re2js";
import { GROUP_UNITS_MAX } from "../../../domain/limits.ts";
import { AMPLE_BUDGETS } from "../../../domain/memory/memory-budgets.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import type { Job } from "../../../lib/async/work-queue.ts";
import { LruMap } from "../../../lib/collections/lru-map.ts";
import { messageOf } from "../../../lib/errors.ts";
import { namesJobOutput } from "../../../metadata/state/job-outputs.ts";
import type { View } from "../../../metadata/state/view.ts";
import { type Grant, mayConsume } from "../../../services/auth/grant.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { TopicChoice } from "../cluster/topic-choice.ts";
import { entryNamed, scanTopics, visibleTopicOf } from "../cluster/topic-lookup.ts";
import type { KafkaContext } from "../handler.ts";
import { KafkaError } from "../wire/errors.ts";
import { OutputPatterns, type OutputPatternsDeps } from "./output-patterns.ts";

/** In characters, and in instructions once it is compiled. */
const PATTERN_SIZE_MAX = 2000;
const ESTIMATED_SIZE_MAX = 20_000;
const TURN_TOPICS = 32;
/** A scan that has started may hold 8 MiB of the engine's states. */
const INTERLEAVED_SCANS_MAX = 8;
const CACHED_PATTERNS_MAX = 1000;
/** The names themselves are shared with the view. */
const BYTES_PER_MATCH = 8;
/** While streams come and go, a pattern's matches are brought up to date at most this often. */
const REFRESH_MS = 2000;

interface Matches {
  /** Absolute names, the most needed first. */
  readonly names: readonly string[];
  /** That of `ChangedNames` when they were found. */
  readonly position: number;
  readonly atMs: number;
}

export class TopicPatterns {
  /** By the token's scope and the pattern. */
  readonly #matches: LruMap<string, Promise<Matches>>;
  readonly #outputs: OutputPatterns;
  #scanCount = 0;

  constructor(
    private readonly context: Pick<KafkaContext, "clock" | "metadata" | "work" | "topicList"> & OutputPatternsDeps,
    cacheBytes: number = AMPLE_BUDGETS.kafkaPatternCacheBytes,
  ) {
    this.#matches = new LruMap(cacheBytes);
    this.#outputs = new OutputPatterns(context);
  }

  /**
   * Returns the absolute names of all matches that the token may read. If a group cannot have that many, the first are those to keep.
   * Rejects with `INVALID_REGULAR_EXPRESSION`.
   */
  async match(pattern: string, grant: Grant | null): Promise<readonly string[]> {
    const { clock, work, topicList } = this.context;
    checkCompileCost(pattern);
    const { RE2JS: engine } = await import("re2js");
    const key = JSON.stringify([grant?.scope, pattern]);
    const refresh = (earlier: Matches | null): MaybePromise<Matches> => {
      const isCurrent = earlier?.position === topicList.changes.position;
      if (earlier !== null && (isCurrent || clock.monotonicMs() < earlier.atMs + REFRESH_MS)) return earlier;
      return work.run("topicScan", this.#find(engine, pattern, grant, earlier));
    };
    const matches = (this.#matches.get(key) ?? Promise.resolve(null)).then(refresh);
    const bytesMin = Math.floor(this.#matches.capacity / CACHED_PATTERNS_MAX);
    this.#matches.set(key, matches, bytesMin);
    const { names } = await matches;
    if (this.#matches.get(key) === matches)
      this.#matches.set(key, matches, Math.max(bytesMin, key.length + names.length * BYTES_PER_MATCH));
    this.#outputs.follow(key, () => compile(engine, pattern), grant);
    return names;
  }

  /** Tests only the names that have changed since the earlier matches, as long as those are known. */
  *#find(engine: typeof RE2JS, pattern: string, grant: Grant | null, earlier: Matches | null): Job<Matches> {
    const { clock, metadata, topicList } = this.context;
    const compiled = compile(engine, pattern);
    const { position } = topicList.changes;
    const changed = earlier === null ? null : topicList.changes.since(earlier.position);
    const candidates = [...(changed ?? [])];
    if (changed === null) yield* scanTopics(metadata.view, grant, ({ name }) => candidates.push(name));
    const names = new Set(changed === null ? [] : earlier?.names);
    this.#scanCount += 1;
    for (const [at, name] of candidates.entries()) {
      const entry = entryNamed(metadata.view, name);
      const topic = entry === null || (grant !== null && !mayConsume(grant, name)) ? null : visibleTopicOf(entry, grant);
      if (topic !== null && compiled.testExact(topic)) names.add(name);
      else names.delete(name);
      // A promise sends the job to the back of its lane, so that a slow pattern does not hold up the others.
      yield at % TURN_TOPICS === 0 && this.#scanCount < INTERLEAVED_SCANS_MAX ? Promise.resolve() : undefined;
    }
    this.#scanCount -= 1;
    return { names: mostNeededFirst(metadata.view, names), position, atMs: clock.monotonicMs() };
  }
}

function mostNeededFirst(view: View, names: ReadonlySet<string>): string[] {
  const choice = new TopicChoice();
  for (const name of [...names].sort()) choice.add(name, null, { isJobOutput: namesJobOutput(view, name) });
  return [...new Set([...choice.choose(GROUP_UNITS_MAX), ...names])];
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
