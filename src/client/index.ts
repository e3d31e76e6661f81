/**
 * The entry point of `picomq/client`: typed clients for the Pico and Durable Streams protocols, for Bun, Node and browsers. See
 * `docs/client.md` for a tour.
 */
// Only the names exported here are public.
// biome-ignore-start lint/performance/noBarrelFile: a package has one entry, and its files are not its interface.

export type { ClientClock, ClientRandom, ClientSeams, ClientTimer, Fetch, FetchInit } from "./core/environment.ts";
export type { CallOptions, ClientOptions } from "./core/options.ts";
export type { RetryOptions, RetryPause } from "./core/retry.ts";
export { isStreamError, StreamError, type StreamErrorCode, type StreamErrorFacts, type StreamErrorOptions } from "./core/stream-error.ts";
export type {
  AppendOptions,
  AppendResult,
  CreateOptions,
  CreateResult,
  FollowOptions,
  From,
  Page,
  PageReadOptions,
  ProducerStamp,
  ReadOptions,
  Retention,
  SettingsChanges,
  StartSearch,
  StreamHandle,
  StreamSettings,
  StreamState,
} from "./core/stream-handle.ts";
export type { BytesInput } from "./core/values.ts";
export { DurableStreamsClient } from "./durable-streams/client.ts";
export { DurablePage } from "./durable-streams/page.ts";
export {
  type DurableAck,
  type DurableAppendOptions,
  type DurableCreateOptions,
  type DurableForkOptions,
  type DurableProducer,
  DurableStream,
  type DurableStreamOptions,
} from "./durable-streams/stream.ts";
export { PicoClient, type PicoListOptions } from "./pico/client.ts";
export type { PicoListItem, PicoListPage } from "./pico/list.ts";
// biome-ignore-end lint/performance/noBarrelFile: see above
export type { PicoPage, PicoPageOptions } from "./pico/page.ts";
export { type PicoHeader, type PicoHeaderInput, PicoRecord, type PicoRecordInput } from "./pico/records.ts";
export {
  type PicoAck,
  type PicoAppendOptions,
  type PicoAppendResult,
  type PicoCreateResult,
  type PicoFollowOptions,
  type PicoProducer,
  type PicoReadOptions,
  PicoStream,
  type PicoStreamState,
} from "./pico/stream.ts";
export { Producer, type ProducerLink, type ProducerOptions, type TakenBatch } from "./producer/producer.ts";
