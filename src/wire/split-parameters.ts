/** The query parameters of an append whose body is plain JSON, and may hold many records. */

/** `true` stores each line, or each element of an array, as a record. `false` stores the body as one. */
export const SPLIT_PARAMETER = "split";
export const KEY_FIELD_PARAMETER = "keyField";
export const EVENT_TIME_FIELD_PARAMETER = "eventTimeField";
