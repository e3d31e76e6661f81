/**
 * The query protocol, which older SDKs use: a form in the body or the URL, and XML in the response. Lists and maps are flattened
 * under a singular name, so `{"Tags": {"a": "b"}}` is sent as `Tag.1.Key=a&Tag.1.Value=b`.
 */

import { decodeUtf8 } from "../../../lib/bytes.ts";
import { SPACE } from "../../../lib/encoding/ascii.ts";
import { isObject, type JsonObject } from "../../../lib/encoding/json-value.ts";
import { SqsError, shown } from "./errors.ts";
import { Input } from "./input.ts";
import { FORBIDDEN_CHARACTER, type Output, type OutputValue, type Protocol, REQUEST_ID_HEADER } from "./protocol.ts";

/** A full batch, with ten attributes on each message, has about 400. */
const PARAMETERS_MAX = 1000;
/** As in `SendMessageBatchRequestEntry.1.MessageAttribute.1.Value.StringListValue.1`. */
const NAME_PARTS_MAX = 7;

interface Collection {
  readonly member: string;
  /** The name of an entry's key. Absent for a list. */
  readonly key?: "Name" | "Key";
}

/** By flattened name. */
const COLLECTIONS = new Map<string, Collection>([
  ["Attribute", { member: "Attributes", key: "Name" }],
  ["AttributeName", { member: "AttributeNames" }],
  ["ChangeMessageVisibilityBatchRequestEntry", { member: "Entries" }],
  ["DeleteMessageBatchRequestEntry", { member: "Entries" }],
  ["ListMessageMoveTasksResultEntry", { member: "Results" }],
  ["Message", { member: "Messages" }],
  ["MessageAttribute", { member: "MessageAttributes", key: "Name" }],
  ["MessageAttributeName", { member: "MessageAttributeNames" }],
  ["MessageSystemAttribute", { member: "MessageSystemAttributes", key: "Name" }],
  ["MessageSystemAttributeName", { member: "MessageSystemAttributeNames" }],
  ["SendMessageBatchRequestEntry", { member: "Entries" }],
  ["Tag", { member: "Tags", key: "Key" }],
  ["TagKey", { member: "TagKeys" }],
]);

/** The elements of a response, by the member that they stand for. */
const ELEMENTS = new Map<string, Omit<Collection, "member"> & { readonly name: string }>([
  ...[...COLLECTIONS].map(([name, collection]) => [collection.member, { ...collection, name }] as const),
  ["Failed", { name: "BatchResultErrorEntry" }],
  ["QueueUrls", { name: "QueueUrl" }],
  ["queueUrls", { name: "QueueUrl" }],
]);

const PLUS = 0x2b;
const PROLOGUE = '<?xml version="1.0" encoding="UTF-8"?>';
const NAMESPACE = 'xmlns="http://queue.amazonaws.com/doc/2012-11-05/"';

export const QUERY_PROTOCOL: Protocol = {
  decode({ rawQuery }, body) {
    const form = decodeUtf8(withSpaces(body));
    if (form === null) throw malformed("The request body is not UTF-8.");
    const parameters = [...parseForm(rawQuery), ...parseForm(form)];
    const input = new Input(toStructure(parameters.map(([name, value]) => ({ path: name.split(".", NAME_PARTS_MAX), value }))));
    const action = input.text("Action");
    if (action === null)
      throw new SqsError("MissingAction", "This is an SQS endpoint. Send the header X-Amz-Target or the parameter Action.");
    return { action, input };
  },

  success(action, output, requestId) {
    const result = output === null ? "" : resultElement(action, output);
    const metadata = element("ResponseMetadata", element("RequestId", requestId));
    return xmlResponse(200, `<${action}Response ${NAMESPACE}>${result}${metadata}</${action}Response>`, requestId);
  },

  failure({ type, fault, code, message: given, status }, requestId) {
    const message = type === "QueueDoesNotExist" ? "The specified queue does not exist for this wsdl version." : given;
    const error = element("Error", `${element("Type", fault)}${element("Code", code)}${element("Message", escapeXml(message))}<Detail/>`);
    return xmlResponse(status, `<ErrorResponse ${NAMESPACE}>${error}${element("RequestId", requestId)}</ErrorResponse>`, requestId);
  },
};

/** Returns the decoded names and values. An invalid escape is an error, because replacing it would change a message. */
export function parseForm(text: string): [name: string, value: string][] {
  const pairs = text.split("&", PARAMETERS_MAX + 1);
  if (pairs.length > PARAMETERS_MAX) throw malformed(`The request has more than ${PARAMETERS_MAX} parameters.`);
  return pairs
    .filter((pair) => pair !== "")
    .map((pair) => {
      const equals = pair.indexOf("=");
      const name = equals < 0 ? pair : pair.slice(0, equals);
      try {
        return [decodeComponent(name), decodeComponent(pair.slice(name.length + 1))];
      } catch {
        throw malformed(`The parameter ${shown(name)} is not percent-encoded UTF-8.`);
      }
    });
}

/** Replacing a million plus signs is far quicker in bytes than in a string. */
function withSpaces(form: Uint8Array): Uint8Array {
  const copy = new Uint8Array(form);
  for (let at = 0; at < copy.length; at++) if (copy[at] === PLUS) copy[at] = SPACE;
  return copy;
}

function decodeComponent(text: string): string {
  return decodeURIComponent(text.replaceAll("+", " "));
}

interface Parameter {
  /** The parts of the name that have not been used yet. */
  readonly path: readonly string[];
  readonly value: string;
}

/** Groups parameters by the first part of their names, and removes that part. */
function groupByHead(parameters: readonly Parameter[]): [string, Parameter[]][] {
  const groups = Map.groupBy(parameters, ({ path }) => path[0] ?? "");
  return Array.from(groups, ([head, group]) => [head, group.map(({ path, value }) => ({ path: path.slice(1), value }))]);
}

function toValue(parameters: readonly Parameter[]): unknown {
  return parameters.find(({ path }) => path.length === 0)?.value ?? toStructure(parameters);
}

function toStructure(parameters: readonly Parameter[]): JsonObject {
  const members = groupByHead(parameters).map(([name, group]) => {
    const collection = COLLECTIONS.get(name);
    return collection === undefined ? [name, toValue(group)] : [collection.member, toCollection(name, collection, group)];
  });
  return Object.fromEntries(members);
}

function toCollection(name: string, { key }: Collection, parameters: readonly Parameter[]): unknown {
  // A single item may come without a number.
  const numbered = parameters.map(({ path, value }) => ({ path: /^\d+$/.test(path[0] ?? "") ? path : ["0", ...path], value }));
  const groups = groupByHead(numbered).sort(([left], [right]) => Number(left) - Number(right));
  const items = groups.map(([, group]) => toValue(group));
  if (key === undefined) return items;
  // SDKs send an empty map as a parameter without a value.
  const entries = items
    .filter((item) => item !== "")
    .map((item) => {
      if (!isObject(item) || typeof item[key] !== "string") throw malformed(`Each ${name} must have a ${key}.`);
      return [item[key], item.Value ?? ""];
    });
  return Object.fromEntries(entries);
}

function malformed(message: string): SqsError {
  return new SqsError("MalformedQueryString", message);
}

/** Names of elements come only from this server. Everything from a client, the keys of maps included, is escaped text. */
function toXml(action: string, value: OutputValue): string {
  if (typeof value !== "object") return escapeXml(String(value));
  let xml = "";
  for (const [member, content] of Object.entries(value as Output)) {
    if (content === undefined) continue;
    const { name, key } = member === "Successful" ? { name: `${action}ResultEntry` } : (ELEMENTS.get(member) ?? { name: member });
    const items: readonly OutputValue[] =
      key === undefined ? [content].flat() : Object.entries(content).map(([text, Value]) => ({ [key]: text, Value }));
    for (const item of items) xml += element(name, toXml(action, item));
  }
  return xml;
}

const FORBIDDEN_CHARACTERS = new RegExp(FORBIDDEN_CHARACTER, "gu");

/** A parser turns a literal carriage return into a line feed, after which the body's MD5 would not match. */
function escapeXml(text: string): string {
  return Bun.escapeHTML(text.replace(FORBIDDEN_CHARACTERS, "\ufffd")).split("\r").join("&#xD;");
}

function resultElement(action: string, output: Output): string {
  const content = toXml(action, output);
  return content === "" ? `<${action}Result/>` : element(`${action}Result`, content);
}

function element(name: string, content: string): string {
  return `<${name}>${content}</${name}>`;
}

function xmlResponse(status: number, xml: string, requestId: string): Response {
  return new Response(PROLOGUE + xml, { status, headers: { "content-type": "text/xml", [REQUEST_ID_HEADER]: requestId } });
}
