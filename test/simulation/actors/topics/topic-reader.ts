/** Reads whole topics through any node, in pages and by long poll, from each kind of start and from positions that it saved earlier. */
import type { TopicStart } from "../../../../src/services/topics/topic-service.ts";
import type { TopicRead } from "../../checkers/topic-read-checker.ts";
import { TopicActor } from "./topic-actor.ts";

const SAVED_MAX = 8;

interface Cursor {
  readonly name: string;
  from: TopicStart;
  readonly latest: TopicRead["latest"];
}

export class TopicReader extends TopicActor {
  #saved: Cursor[] = [];

  protected async act(): Promise<void> {
    const { prng, stage, topics } = this;
    const { name, from, latest } = this.#saved.length > 0 && prng.chance(0.4) ? prng.pick(this.#saved) : this.#drawCursor();
    const cursor: Cursor = { name, from, latest: new Map(latest) };
    const waitMs = prng.chance(0.5) ? 0 : Math.round(prng.magnitude(200, 10_000));
    for (let pages = prng.between(1, 12); pages > 0 && !stage.isOver; pages--) {
      const bounds = { recordsMax: prng.chance(0.4) ? 0 : prng.between(1, 20), bytesMax: Math.round(prng.magnitude(50, 100_000)) };
      const response = await topics.requests.read(name, cursor.from, cursor.latest, { ...bounds, waitMs });
      const error = response.kind === "rejected" ? response.error : null;
      if (response.kind === "value") cursor.from = { position: response.value.position };
      else if (error?.code === "offset_gone") cursor.from = { position: String(error.details.position) };
      else if (error?.code === "not_found" || error?.code === "bad_request") return;
      await this.sleep(prng.around(topics.options.thinkMs) + this.drawRestMs());
    }
    this.#saved = [...this.#saved, cursor].slice(-SAVED_MAX);
  }

  #drawCursor(): Cursor {
    const { prng } = this;
    const { name } = this.pickTopic();
    const timestamps = this.segmentsOf(name).flatMap(({ slots }) => slots.flatMap((slot) => slot?.timestampMs ?? []));
    const sinceMs = timestamps.length === 0 ? 0 : prng.pick(timestamps) + prng.between(-1, 1);
    return { name, from: prng.pick<TopicStart>(["start", "start", "tail", { sinceMs }, { lastCount: prng.below(30) }]), latest: new Map() };
  }
}
