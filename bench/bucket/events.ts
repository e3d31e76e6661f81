/** Click events of a web shop: JSON of about 300 bytes, with the mix of repeated and unique values that real ones have. */
import { SeededRandom } from "../../test/support/seeded-random.ts";

const TYPES = ["page_view", "page_view", "page_view", "click", "click", "add_to_cart", "search", "checkout"];
const SECTIONS = ["shoes", "jackets", "bags", "kitchen", "garden", "toys", "books", "audio"];
const REFERRERS = ["https://search.example/", "https://social.example/feed", "https://mail.example/inbox", "https://shop.example/"];
const COUNTRIES = ["US", "US", "DE", "GB", "FR", "IN", "BR", "JP"];
const DEVICES = [
  { type: "mobile", os: "Android", browser: "Chrome" },
  { type: "mobile", os: "iOS", browser: "Safari" },
  { type: "desktop", os: "Windows", browser: "Edge" },
  { type: "desktop", os: "macOS", browser: "Firefox" },
];

export function clickEvents(count: number): string[] {
  const random = new SeededRandom(1);
  return Array.from({ length: count }, (_, at) =>
    JSON.stringify({
      event_id: Buffer.from(random.bytes(6)).toString("hex"),
      event_type: random.pick(TYPES),
      timestamp: new Date(Date.UTC(2026, 0, 1) + at).toISOString(),
      user_id: random.below(100_000),
      page: `/products/${random.pick(SECTIONS)}/${random.below(500)}`,
      referrer: random.pick(REFERRERS),
      country: random.pick(COUNTRIES),
      device: random.pick(DEVICES),
      logged_in: random.fraction() < 0.3,
      duration_ms: random.below(5000),
    }),
  );
}
