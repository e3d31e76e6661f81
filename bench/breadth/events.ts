/** The data of all rows: varied JSON events of about 300 bytes, which depend only on the seed. */
import { SeededRandom } from "../../test/support/seeded-random.ts";
import { sum } from "../lib/statistics.ts";

const CUSTOMER_COUNT = 5000;
const WORD_COUNT = 2000;
const TYPES = ["order.created", "order.paid", "order.shipped", "cart.updated", "page.viewed", "refund.requested"];
const CITIES = ["Lisbon", "São Paulo", "Zürich", "Nairobi", "Toronto", "Kraków", "Melbourne", "東京", "Chicago", "Oslo", "Pune", "Lyon"];
const DEVICES = ["ios", "android", "web", "kiosk"];
const FIRST_MS = Date.UTC(2026, 0, 1);

export interface ShopEvent {
  readonly id: string;
  readonly type: string;
  readonly at: string;
  readonly customer: string;
  readonly city: string;
  readonly device: string;
  readonly url: string;
  /** Always positive. */
  readonly cents: number;
  readonly weight: number;
  readonly gift: boolean;
  readonly coupon: string | null;
  readonly note: string;
}

/** Shows that some work has handled the right events. */
export interface Tally {
  readonly count: number;
  readonly cents: number;
}

/** An import of CSV turns the amounts into strings. */
export function tallyOf(events: readonly { readonly cents: number | string }[]): Tally {
  return { count: events.length, cents: sum(events.map(({ cents }) => Number(cents))) };
}

export class EventSource {
  readonly #random: SeededRandom;
  readonly #words: readonly string[];
  readonly #events: ShopEvent[] = [];

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
    this.#words = Array.from({ length: WORD_COUNT }, () => this.#drawText("eeaaioutnsrlcdmpbg", 2 + this.#random.below(8)));
  }

  first(count: number): readonly ShopEvent[] {
    while (this.#events.length < count) this.#events.push(this.#drawEvent(this.#events.length));
    return this.#events.slice(0, count);
  }

  #drawEvent(index: number): ShopEvent {
    const random = this.#random;
    return {
      id: this.#drawText("0123456789abcdef", 20),
      type: random.pick(TYPES),
      at: new Date(FIRST_MS + 1000 * index + random.below(1000)).toISOString(),
      customer: `customer-${random.below(CUSTOMER_COUNT)}`,
      city: random.pick(CITIES),
      device: random.pick(DEVICES),
      url: `/shop/${random.pick(this.#words)}/${random.below(100_000)}`,
      cents: 1 + random.below(50_000),
      weight: random.below(20_000) / 1000,
      gift: random.fraction() < 0.1,
      coupon: random.fraction() < 0.3 ? random.pick(this.#words).toUpperCase() : null,
      note: this.#drawNote(),
    };
  }

  /** Some notes have a comma and quotes, which JSON and CSV must escape. */
  #drawNote(): string {
    const random = this.#random;
    const text = Array.from({ length: 1 + random.below(14) }, () => random.pick(this.#words)).join(" ");
    return random.fraction() < 0.2 ? `${text}, "${random.pick(this.#words)}"` : text;
  }

  #drawText(alphabet: string, length: number): string {
    return Array.from({ length }, () => alphabet[this.#random.below(alphabet.length)]).join("");
  }
}
