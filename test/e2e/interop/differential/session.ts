/** Plays steps against both servers under one path, translates their opaque values, and reports where the responses differ. */
import { joinEvents, type Observation, observe, type WireRequest } from "./observation.ts";
import type { Step } from "./steps.ts";

export interface Pair<T> {
  readonly ours: T;
  readonly reference: T;
}

export interface Difference {
  readonly step: Step;
  /** A field of the observations. If the statuses differ, no other field is compared. */
  readonly field: string;
  readonly ours: Observation;
  readonly reference: Observation;
  /** The stream that the step addresses, if both servers have created one. */
  readonly stream: StreamFacts | undefined;
  /** The same for the stream that the step forks. */
  readonly source: StreamFacts | undefined;
}

export interface StreamFacts {
  readonly contentType: string;
  /** The step that created it. */
  readonly creation: Step;
}

export interface Outcome extends Pair<Observation> {
  /** As sent to our server. */
  readonly request: WireRequest;
  readonly differences: readonly Difference[];
}

interface StreamState extends StreamFacts {
  /** The two servers' offsets for the same positions, oldest first. */
  readonly offsets: Pair<string>[];
  /** By query. */
  readonly etags: Map<string, Pair<string>>;
}

type Side = keyof Pair<unknown>;

const ZERO: Pair<string> = { ours: "0000000000000000_0000000000000000", reference: "0000000000000000_0000000000000000" };
const BEYOND: Pair<string> = { ours: "00000000000099999999", reference: "0000000000000000_0000000099999999" };
/** Only their presence can be compared. */
const OPAQUE_FIELDS = ["etag", "stream-cursor", "stream-next-offset"];

export class Session {
  readonly #origins: Pair<string>;
  readonly #root: string;
  readonly #streams = new Map<string, StreamState>();

  constructor(origins: Pair<string>, root: string) {
    this.#origins = origins;
    this.#root = root;
  }

  async play(step: Step): Promise<Outcome> {
    const request = this.#requestFor(step, "ours");
    const referenceRequest = this.#requestFor(step, "reference");
    const seen = await Promise.all([observe(request), observe(referenceRequest)]);
    const source = this.#streams.get(step.headers["stream-forked-from"]?.split("/").at(-1) ?? "");
    if (seen.every(({ status }) => status === "201"))
      this.#addStream(step, seen[0], source, referenceRequest.headers["stream-fork-offset"]);
    const stream = this.#streams.get(step.stream);
    const isJson = /^application\/json/i.test(stream?.contentType ?? "");
    const [ours, reference]: [Observation, Observation] = [
      { ...seen[0], events: joinEvents(seen[0], isJson) },
      { ...seen[1], events: joinEvents(seen[1], isJson) },
    ];
    const fields = ours.status === reference.status ? differingFields(ours, reference) : ["status"];
    if (stream !== undefined && ours.status === reference.status) {
      if (!addOffsets(stream.offsets, ours["stream-next-offset"], reference["stream-next-offset"])) fields.push("position");
      if (step.method === "GET" && ours.etag !== undefined && reference.etag !== undefined) {
        stream.etags.set(new URL(request.url).search.slice(1), { ours: ours.etag, reference: reference.etag });
      }
    }
    return { request, ours, reference, differences: fields.map((field) => ({ step, field, ours, reference, stream, source })) };
  }

  /** A fork shares its source's offsets up to `forkOffset`, which is the reference server's. */
  #addStream(creation: Step, created: Observation, source: StreamState | undefined, forkOffset: string | undefined): void {
    const offsets = (source?.offsets ?? []).filter(({ reference }) => forkOffset === undefined || reference <= forkOffset);
    this.#streams.set(creation.stream, { contentType: created["content-type"] ?? "", creation, offsets, etags: new Map() });
  }

  #requestFor(step: Step, side: Side): WireRequest {
    const etag = this.#streams.get(step.stream)?.etags.get(this.#fill(step.query, "ours"))?.[side] ?? '"unknown"';
    const headers = Object.entries(step.headers).map(([name, value]) => [name, this.#fill(value, side).replace("{etag}", etag)]);
    const query = step.query === "" ? "" : `?${this.#fill(step.query, side)}`;
    const url = `${this.#origins[side]}${this.#root}/${step.stream}${query}`;
    return { method: step.method, url, headers: Object.fromEntries(headers), body: step.body };
  }

  #fill(text: string, side: Side): string {
    return text
      .replace("{root}", this.#root)
      .replace("{beyond}", BEYOND[side])
      .replace(/\{(\w)@(\d)\}/, (_, stream: string, index: string) => {
        const offsets = this.#streams.get(stream)?.offsets ?? [];
        return (offsets[Number(index)] ?? offsets.at(-1) ?? ZERO)[side];
      });
  }
}

function differingFields(ours: Observation, reference: Observation): string[] {
  return Object.keys({ ...ours, ...reference }).filter((field) =>
    OPAQUE_FIELDS.includes(field) ? (ours[field] === undefined) !== (reference[field] === undefined) : ours[field] !== reference[field],
  );
}

/** Records two offsets as one position. False if they do not sort the same way against the positions known so far. */
function addOffsets(known: Pair<string>[], ours: string | undefined, reference: string | undefined): boolean {
  if (ours === undefined || reference === undefined) return true;
  const order = (left: string, right: string) => Number(left > right) - Number(left < right);
  if (known.some((pair) => order(pair.ours, ours) !== order(pair.reference, reference))) return false;
  if (!known.some((pair) => pair.ours === ours)) known.push({ ours, reference });
  return true;
}
