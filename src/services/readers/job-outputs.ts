/**
 * What readers ask of queues. A reader finds streams in the view, but the output of a job gets a stream only if something needs one. So a
 * reader says which outputs it follows. The caller has checked the token.
 */
export interface JobOutputs {
  /** Whether the name is that of a job's output, with or without a stream. It reads only the view, so first reveal the name. */
  isOutput(name: string): boolean;
  /** Whether `followPrefixes` has been called for this output's queue in the last few minutes, on any node. */
  isFollowed(output: string): boolean;
  /** Returns, for each queue, the text with which the names of its outputs begin. They are in byte order, and from the view. */
  prefixes(): readonly string[];
  /**
   * Gives streams to the newest outputs of these queues, and to all that begin in the next few minutes. A reader that needs them for
   * longer repeats the call at least once a minute, which costs little, or has `ReaderKind.canMatchUnder`.
   */
  followPrefixes(prefixes: readonly string[]): Promise<void>;
  /** Gives a stream to each of these names that is an output's, even if its job has not started yet. */
  followNames(names: Iterable<string>): Promise<void>;
}
