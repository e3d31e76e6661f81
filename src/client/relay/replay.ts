/** Decides whether `resume` replays the latest run, and with which of its values. */
import type { CallOptions } from "../core/options.ts";
import { isDenialChunk, isErrorChunk, type SdkFeatures, startChunk, startedMessageId } from "./ai-sdk.ts";
import { beginsAfterMessage, beginsChatRun, kindOf } from "./format.ts";
import type { ReaderDeps } from "./run-reader.ts";
import { type RunPlace, readLastRecord, type Survey, surveyStream } from "./survey.ts";
import { REPLAY_MS } from "./timing.ts";

export interface ResumingPage {
  /** The id of its last message, if it has lost its connection. */
  readonly unfinished: string | null;
  readonly sdk: SdkFeatures;
}

export interface Replay {
  readonly place: RunPlace;
  readonly rewrite: ReaderDeps["rewrite"];
}

/** Returns null if there is nothing to replay for this page. */
export async function findReplay(
  { stream, clock }: Pick<ReaderDeps, "stream" | "clock">,
  { unfinished, sdk }: ResumingPage,
  call: CallOptions,
): Promise<Replay | null> {
  const last = await readLastRecord(stream, call);
  if (last === null) return null;
  const isRecent = kindOf(last) !== "end" || clock.nowMs() - last.timestampMs <= REPLAY_MS;
  if (!isRecent && unfinished === null) return null;

  const survey = await surveyStream(stream, call);
  const { latest, beginning, isRunning } = survey;
  if (latest === null || beginning === null || (survey.hasOwnRecords && !isRunning)) return null;
  const isPresent = isRunning || (isRecent && survey.messageId !== "");
  if (!(belongsTo(survey, unfinished) ?? isPresent)) return null;
  return { place: latest, rewrite: beginsChatRun(beginning) ? chatRewriter(survey.messageId, sdk) : withoutEarlierErrors };
}

/** A later run has gone on after such an error. */
function withoutEarlierErrors(value: string, isOfEarlierRun: boolean): string[] {
  return isOfEarlierRun && isErrorChunk(value) ? [] : [value];
}

function chatRewriter(messageId: string | null, sdk: SdkFeatures): ReaderDeps["rewrite"] {
  let count = 0;
  return (value) => {
    count += 1;
    // A page discards what a replay has before its first `start`, such as data that the backend wrote before it called the model.
    if (count === 1 && messageId && startedMessageId(value) === null) return [startChunk(messageId), value];
    // For such a version, `chunksOfMessage` has put an error in the place of each denial.
    return !sdk.hasApprovalResponses && isDenialChunk(value) ? [] : [value];
  };
}

/** Returns whether the latest run is that message or its answer, or null if the run lacks one of the two ids to tell. */
function belongsTo({ beginning, messageId }: Survey, unfinished: string | null): boolean | null {
  if (unfinished === null || beginning === null) return null;
  if (messageId === unfinished || beginsAfterMessage(beginning, unfinished)) return true;
  return beginsChatRun(beginning) && messageId !== "" ? false : null;
}
