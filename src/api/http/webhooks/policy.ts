/**
 * Decides which URLs a webhook may have. Whoever can create a subscription chooses the URL, so by default it must not lead into the
 * node's own network: only HTTPS to public addresses is allowed. A host name is judged by the addresses that it resolves to.
 */
import { BlockList, isIP } from "node:net";

const LOOPBACK = ["127.0.0.0/8", "::1/128"];
/** The ranges of IANA's special-purpose registries that are not globally reachable, and multicast. */
const NOT_PUBLIC = [
  ...["0.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24", "192.0.2.0/24"],
  ...["192.88.99.0/24", "192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "224.0.0.0/3"],
  // Of IPv6, only 2000::/3 is global. That also leaves out the forms that embed an IPv4 address, except for Teredo and 6to4.
  ...["::/3", "4000::/2", "8000::/1", "2001::/23", "2001:db8::/32", "2002::/16", "3fff::/20"],
];
const HOST_NAME = /^(?=.*[a-z])[a-z0-9_-]+(\.[a-z0-9_-]+)*$/;

/** The two families are kept apart, because a `BlockList` also matches an IPv4 address against IPv6 ranges. */
class AddressRanges {
  readonly #lists = { ipv4: new BlockList(), ipv6: new BlockList() };

  constructor(ranges: readonly string[]) {
    for (const range of ranges) {
      const [address = "", bits] = range.split("/");
      const family = familyOf(address);
      if (bits === undefined) this.#lists[family].addAddress(address, family);
      else this.#lists[family].addSubnet(address, Number(bits), family);
    }
  }

  includes(address: string): boolean {
    const family = familyOf(address);
    return this.#lists[family].check(address, family);
  }
}

function familyOf(address: string): "ipv4" | "ipv6" {
  return isIP(address) === 4 ? "ipv4" : "ipv6";
}

function isAddressRange(text: string): boolean {
  const [, address = "", bits = "0"] = /^([^/%]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  return isIP(address) !== 0 && Number(bits) <= (isIP(address) === 4 ? 32 : 128);
}

/** Whether the text is a host name in lower case, an address, or a range such as `10.0.0.0/8`. */
export function isWebhookTarget(text: string): boolean {
  return isAddressRange(text) || HOST_NAME.test(text);
}

/** Returns the URL's host without the brackets of an IPv6 address. */
export function hostOf(url: URL): string {
  return url.hostname.replace(/^\[|\]$/g, "");
}

export class WebhookPolicy {
  readonly #notPublic = new AddressRanges(NOT_PUBLIC);
  readonly #allowedRanges: AddressRanges;
  readonly #allowedNames: ReadonlySet<string>;

  /** `targets` are allowed too, also over HTTP. So is loopback if `isNodeLocal`, that is, if only loopback can reach the node. */
  constructor(targets: readonly string[], isNodeLocal: boolean) {
    this.#allowedRanges = new AddressRanges([...targets.filter(isAddressRange), ...(isNodeLocal ? LOOPBACK : [])]);
    this.#allowedNames = new Set(targets);
  }

  /** Returns why the URL may not be called at this address, or null if it may. */
  findProblem(url: URL, address: string): string | null {
    const host = hostOf(url);
    const [bare = ""] = address.split("%");
    if (isIP(bare) === 0) return `${host} resolves to ${address}, which is not an IP address`;
    if (this.#allowedNames.has(host) || this.#allowedRanges.includes(bare)) return null;
    if (this.#notPublic.includes(bare))
      return `${host} is not a public address; to allow it, start the server with --webhook-allow ${host}`;
    return this.findProblemIfPublic(url);
  }

  findProblemIfPublic(url: URL): string | null {
    const host = hostOf(url);
    if (url.protocol === "https:" || this.#allowedNames.has(host)) return null;
    return `a webhook must use https; to allow http, start the server with --webhook-allow ${host}`;
  }
}
