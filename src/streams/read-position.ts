/** Where a read starts. */

/** `start` is the trim point and `tail` the durable tail. An offset below the first throws `offset_gone`, above the second `bad_request`. */
export type ReadPosition = number | "start" | "tail";
