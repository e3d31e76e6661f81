/** The parts that look after a queue's dead letters. What they change is kept in the queue's `LetterLedger`. */
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { OtherQueues, QueueContext } from "../messages/context.ts";
import type { Intake } from "../messages/intake.ts";
import { LetterAppender } from "./appender.ts";
import { LetterReader } from "./letter-reader.ts";
import { LetterTaker } from "./letter-taker.ts";
import { SenderMark } from "./sender-mark.ts";

export interface DeadLetters {
  readonly appender: LetterAppender;
  readonly reader: LetterReader;
  readonly taker: LetterTaker;
  readonly mark: SenderMark;
}

export function openDeadLetters(context: QueueContext, metadata: Metadata, queues: OtherQueues, intake: Intake): DeadLetters {
  const mark = new SenderMark(context, metadata);
  const appender = new LetterAppender(context, mark);
  const reader = new LetterReader(context, queues);
  return { appender, reader, mark, taker: new LetterTaker(context, { queues, intake, appender, reader, mark }) };
}
