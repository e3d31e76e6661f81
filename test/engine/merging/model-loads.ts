/** The loads of the merging model, and what is counted for each. `bench/merge-model.ts` prints the counts. */
import { KIB, MIB } from "../../../src/lib/units.ts";
import { type Planner, StoreModel, type UploadShape } from "./store-model.ts";

const UPLOAD_BYTES = 48 * MIB;
const MINUTE_MS = 60_000;
const DAY_UPLOADS = 24 * 60;
/** Enough for nine wide merges. The remaining uploads do not divide evenly into ordinary merges. */
const FLOOD_UPLOADS = 9 * 64 + 35;
const SAMPLED_STREAMS = 8;

export interface Load {
  readonly uploadCount: number;
  /** The time until the next upload. */
  readonly pauseMs: (upload: number) => number;
  readonly shape: (upload: number) => UploadShape;
  /** The size at which an upload is cut into objects. */
  readonly objectBytes?: number;
}

export function evenShape(streamCount: number, bytes = UPLOAD_BYTES, firstId = 1): UploadShape {
  return Array.from({ length: streamCount }, (_, at) => ({ streamId: firstId + at, bytes: Math.floor(bytes / streamCount) }));
}

function steady(shape: UploadShape, pauseMs: number, uploadCount = FLOOD_UPLOADS): Load {
  return { uploadCount, pauseMs: () => pauseMs, shape: () => shape };
}

/** Each upload has 200 of 10,000 quiet streams, after the busy ones. */
function withQuietStreams(busyCount: number): Load {
  const busy = evenShape(busyCount);
  const quiet = (upload: number) => Array.from({ length: 200 }, (_, at) => ({ streamId: 10_000 + at * 50 + (upload % 50), bytes: KIB }));
  return { ...steady(busy, 1000), shape: (upload) => [...busy, ...quiet(upload)] };
}

export const LOADS = {
  "6 partitions": steady(evenShape(6), 1000),
  "100 partitions": steady(evenShape(100), 1000),
  "300 partitions": steady(evenShape(300), 1000),
  "1,000 partitions": steady(evenShape(1000), 1000),
  "3,000 partitions": steady(evenShape(3000), 1000),
  "6 busy and 10,000 quiet streams": withQuietStreams(6),
  "1,000 busy and 10,000 quiet streams": withQuietStreams(1000),
  "1,000 partitions, uploads in 13 objects": { ...steady(evenShape(1000, 49 * MIB), 6000), objectBytes: 4 * MIB },
  "1,000 partitions at 1 MiB/s": steady(evenShape(1000), 48_000),
  "300 partitions in bursts": { ...steady(evenShape(300), 0), pauseMs: (upload) => (upload % 14 === 13 ? 10 * MINUTE_MS : 1000) },
  "a trickle to 1 stream for a week": steady(evenShape(1, 10 * KIB), MINUTE_MS, 7 * DAY_UPLOADS),
  "a trickle to 100 streams for a week": steady(evenShape(100, 100 * KIB), MINUTE_MS, 7 * DAY_UPLOADS),
} satisfies Record<string, Load>;

export interface Reads {
  /** The mean of a sample of the last upload's streams. */
  readonly getsPerStream: number;
  /** For a reader of all streams. */
  readonly getsPerMib: number;
}

export interface Counts {
  readonly rewritesPerByte: number;
  readonly objects: number;
  readonly entriesPeak: number;
  readonly puts: number;
  readonly gets: number;
  readonly usdPerMonth: number;
  /** Right after the last upload, and ten minutes later. */
  readonly loaded: Reads;
  readonly atRest: Reads;
}

export function feed(model: StoreModel, { uploadCount, shape, objectBytes, pauseMs }: Load): void {
  for (let upload = 0; upload < uploadCount; upload++) {
    model.upload(shape(upload), objectBytes);
    model.run(pauseMs(upload));
  }
}

export function countsOf(load: Load, planner: Planner): Counts {
  const model = new StoreModel(planner);
  feed(model, load);
  const streams = load.shape(load.uploadCount - 1);
  const { usdPerMonth } = model;
  const loaded = readsOf(model, streams);
  model.run(10 * MINUTE_MS);
  const { rewritesPerByte, entriesPeak, puts, gets } = model;
  return { rewritesPerByte, objects: model.objects.length, entriesPeak, puts, gets, usdPerMonth, loaded, atRest: readsOf(model, streams) };
}

function readsOf(model: StoreModel, streams: UploadShape): Reads {
  const sample = streams.filter((_, at) => at % Math.ceil(streams.length / SAMPLED_STREAMS) === 0);
  return {
    getsPerStream: sample.reduce((sum, { streamId }) => sum + model.getsOfStream(streamId), 0) / sample.length,
    getsPerMib: model.getsOfAll() / (model.uploadedBytes / MIB),
  };
}
