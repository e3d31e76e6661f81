/** The isolation level of Fetch and ListOffsets. */

const READ_UNCOMMITTED = 0;

/** An unknown level reads only committed records. */
export function isUncommittedLevel(isolationLevel: number): boolean {
  return isolationLevel === READ_UNCOMMITTED;
}
