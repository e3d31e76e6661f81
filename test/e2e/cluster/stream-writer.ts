/**
 * A client that appends to one stream, one request at a time, and records the responses in the model. It outlives the server: a
 * producer retries a request until its outcome is known, while other writers leave it unknown and continue.
 */
import type { SeededRandom } from "../../support/seeded-random.ts";
import type { HttpConnection } from "./http-connection.ts";
import type { Attempt, StreamModel } from "./stream-model.ts";
import { type AppendForm, appendRequest, type Protocol, parseAppendResponse } from "./stream-requests.ts";

export interface WriterOptions {
  /** Unique in the run. */
  readonly id: string;
  readonly model: StreamModel;
  readonly protocol: Protocol;
  readonly isProducer: boolean;
  /** The maximum number of records per request. */
  readonly batchMax: number;
  readonly random: SeededRandom;
}

interface Unsettled {
  readonly attempt: Attempt;
  readonly form: AppendForm;
}

/** The fraction of acknowledged producer requests that are sent again. */
const REPEAT_SHARE = 0.05;
/** The delay after a retryable error, to avoid a retry storm. */
const PAUSE_MS = 5;

export class StreamWriter {
  readonly options: WriterOptions;
  appended = 0;
  repeated = 0;
  /** The number of retryable errors received. */
  rejected = 0;
  #number = 0;
  #seq = 0;
  #unsettled: Unsettled | null = null;
  /** True once the stream is closed or deleted, or has returned an invalid response. */
  isDone = false;

  constructor(options: WriterOptions) {
    this.options = options;
  }

  /** Whether a request is waiting to be retried. */
  get isUnsettled(): boolean {
    return this.#unsettled !== null;
  }

  /**
   * Sends a new request, or retries the unsettled one. Returns false if there was no response. `lengthMax` limits the length of a
   * record's text.
   */
  async step(connections: Readonly<Record<Protocol, HttpConnection>>, lengthMax: number, close: boolean): Promise<boolean> {
    const { model, protocol, random, isProducer } = this.options;
    const { attempt, form } = this.#unsettled ?? this.#next(lengthMax, close);
    if (form.close) model.mayBeClosed = true;
    const response = await connections[protocol].request(appendRequest(form));
    const result = parseAppendResponse(form, response);
    switch (result.kind) {
      case "unknown":
        this.#unsettled = isProducer ? { attempt, form } : null;
        if (response === null) return false;
        this.rejected += 1;
        await Bun.sleep(PAUSE_MS);
        return true;
      case "wrong":
        model.report(`attempt ${attempt.writer}:${attempt.number} returned ${result.what}`);
        this.isDone = true;
        return true;
      case "closed":
        model.rejected(attempt);
        this.#unsettled = null;
        this.isDone = true;
        if (!model.mayBeClosed) model.report("an append was rejected as closed, but no client closed the stream");
        return true;
      case "missing":
        this.isDone = true;
        if (!model.mayBeMissing) model.report("an append returned 404, but no client deleted the stream");
        return true;
      case "accepted":
        this.#accepted(attempt, form, result.offset, result.tail);
        if (isProducer && random.fraction() < REPEAT_SHARE) await this.#repeat(connections[protocol], attempt, form);
        return true;
    }
  }

  #next(lengthMax: number, close: boolean): Unsettled {
    const { id, model, protocol, isProducer, batchMax, random } = this.options;
    const isSingle = protocol === "durable-streams" && !model.isJson;
    const count = isSingle ? 1 : 1 + random.below(batchMax);
    // Most records are small, and a few approach the maximum.
    const lengths = Array.from({ length: count }, () => 24 + Math.floor(random.fraction() ** 4 * lengthMax));
    const attempt = model.begin(id, this.#number++, lengths);
    const producer = isProducer ? { id, seq: this.#seq++ } : null;
    const batch = random.pick(["json", "binary"] as const);
    return { attempt, form: { protocol, name: model.name, isJson: model.isJson, bodies: model.texts(attempt), batch, close, producer } };
  }

  #accepted(attempt: Attempt, form: AppendForm, offset: number | null, tail: number): void {
    const { model } = this.options;
    if (offset === null && (form.producer === null || this.#unsettled === null)) {
      model.report(`attempt ${attempt.writer}:${attempt.number} was sent once, but acknowledged as a duplicate`);
    }
    model.accepted(attempt, offset);
    this.#unsettled = null;
    this.appended += attempt.lengths.length;
    if (!form.close) return;
    model.mayBeOpen = false;
    model.tailMin = Math.max(model.tailMin, tail);
    this.isDone = true;
  }

  /** Resends an acknowledged request, which the server must deduplicate. */
  async #repeat(connection: HttpConnection, attempt: Attempt, form: AppendForm): Promise<void> {
    const { model } = this.options;
    const result = parseAppendResponse(form, await connection.request(appendRequest(form)));
    this.repeated += 1;
    if (result.kind === "unknown") return;
    if (result.kind === "accepted" && result.offset === null) return;
    if (result.kind === "missing" && model.mayBeMissing) return;
    model.report(`a repeat of attempt ${attempt.writer}:${attempt.number} was ${result.kind === "wrong" ? result.what : result.kind}`);
  }
}
