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

/** Any body but an `<Error>` document has no code, and did not come from such a store. */
export function readErrorDocument(body: Uint8Array): ErrorDocument {
  const error = childOf(parseXml(body), "Error");
  const code = textOf(error, "Code");
  return {
    code: code !== null && CODE.test(code) ? code : null,
    message: textOf(error, "Message")?.slice(0, MESSAGE_LENGTH_MAX) ?? null,
    region: textOf(error, "Region"),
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
