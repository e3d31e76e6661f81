/**
 * The facts of the last release that no longer hold, each as `subject -> fact`. If its manual shows one, the changelog has the upgrade step.
 * Empty this list when a new release is recorded.
 */
import type { Area } from "./observe.ts";

export const REMOVED: Partial<Record<Area, readonly string[]>> = {
  openapi: [
    "GET /_streams/{} -> 200 $.filesStatus.backfill.hasOlderNode",
    "GET /_sys/topics/{} -> 200 $.listsStoredParts",
    "GET /pico/_streams/{} -> 200 $.filesStatus.backfill.hasOlderNode",
    "GET /pico/_sys/topics/{} -> 200 $.listsStoredParts",
    "PATCH /_streams/{} -> 200 $.filesStatus.backfill.hasOlderNode",
    "PATCH /pico/_streams/{} -> 200 $.filesStatus.backfill.hasOlderNode",
    "POST /_streams/{} -> 200 $.filesStatus.backfill.hasOlderNode",
    "POST /_sys/topics/{} -> 200 $.listsStoredParts",
    "POST /pico/_streams/{} -> 200 $.filesStatus.backfill.hasOlderNode",
    "POST /pico/_sys/queues/{}/messages/{}/steps -> 200 $.takesMarks",
    "POST /pico/_sys/queues/{}/steps -> 200 $.responses[].takesMarks",
    "POST /pico/_sys/topics/{} -> 200 $.listsStoredParts",
  ],
  client: [
    "GroupConsumeOptions -> GroupConsumeOptions.withEventTimes",
    "GroupConsumeOptions -> GroupConsumeOptions.withEventTimes is optional",
    "GroupConsumeOptions -> GroupConsumeOptions.withEventTimes: boolean",
    "LatestOptions -> LatestOptions.withEventTimes",
    "LatestOptions -> LatestOptions.withEventTimes is optional",
    "LatestOptions -> LatestOptions.withEventTimes: boolean",
    "PicoFollowOptions -> PicoFollowOptions.withEventTimes",
    "PicoFollowOptions -> PicoFollowOptions.withEventTimes is optional",
    "PicoFollowOptions -> PicoFollowOptions.withEventTimes: boolean",
    "PicoPageOptions -> PicoPageOptions.withEventTimes",
    "PicoPageOptions -> PicoPageOptions.withEventTimes is optional",
    "PicoPageOptions -> PicoPageOptions.withEventTimes: boolean",
    "PicoReadOptions -> PicoReadOptions.withEventTimes",
    "PicoReadOptions -> PicoReadOptions.withEventTimes is optional",
    "PicoReadOptions -> PicoReadOptions.withEventTimes: boolean",
    "TopicFollowOptions -> TopicFollowOptions.withEventTimes",
    "TopicFollowOptions -> TopicFollowOptions.withEventTimes is optional",
    "TopicFollowOptions -> TopicFollowOptions.withEventTimes: boolean",
    "TopicReadOptions -> TopicReadOptions.withEventTimes",
    "TopicReadOptions -> TopicReadOptions.withEventTimes is optional",
    "TopicReadOptions -> TopicReadOptions.withEventTimes: boolean",
  ],
};
