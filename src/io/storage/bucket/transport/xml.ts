/** Reads the XML responses of S3 and Azure. */

const CODE = /^[\w.-]{1,100}$/;
const MESSAGE_LENGTH_MAX = 1000;

export type XmlContent = Bun.XML.Value | Bun.XML.Value[] | undefined;

/** Missing values are null. */
export interface ErrorDocument {
  readonly code: string | null;
  readonly message: string | null;
  readonly region: string | null;
}

/**
 * A body without an `<Error>` element has no code, and did not come from such a store. Each value is parsed by itself, because a store may
 * quote an object's key without escaping it, and the code must survive that.
 */
export function readErrorDocument(body: Uint8Array): ErrorDocument {
  const error = /<Error[\s>].*/s.exec(new TextDecoder().decode(body))?.[0] ?? "";
  const read = (name: string): string | null => {
    const element = new RegExp(`<${name}>[^<]*</${name}>`).exec(error)?.[0] ?? "";
    return textOf(parseXml(Buffer.from(element)), name);
  };
  const code = read("Code");
  return {
    code: code !== null && CODE.test(code) ? code : null,
    message: read("Message")?.slice(0, MESSAGE_LENGTH_MAX) ?? null,
    region: read("Region"),
  };
}

/** Returns undefined if the body is not XML. */
export function parseXml(body: Uint8Array): XmlContent {
  try {
    return Bun.XML.parse(new TextDecoder().decode(body));
  } catch {
    return undefined;
  }
}

export function childOf(element: XmlContent, name: string): XmlContent {
  return typeof element === "object" && !Array.isArray(element) ? element[name] : undefined;
}

/** Returns null if the child is absent or empty. */
export function textOf(element: XmlContent, name: string): string | null {
  const child = childOf(element, name);
  return typeof child === "string" && child !== "" ? child : null;
}
