/** The attributes of a message: their rules, their size and their MD5. */
import { createHash } from "node:crypto";
import { utf8Decoder } from "../../lib/bytes.ts";
import { SqsError, shown } from "./wire/errors.ts";
import type { Input } from "./wire/input.ts";
import { FORBIDDEN_CHARACTER, type Output } from "./wire/protocol.ts";

const ATTRIBUTES_MAX = 10;
const NAME_LENGTH_MAX = 256;
const TYPE_LENGTH_MAX = 256;
const NUMBER = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;

export interface Attribute {
  readonly name: string;
  /** `String`, `Number` or `Binary`, which a dot and a label may follow. */
  readonly type: string;
  readonly value: Uint8Array;
}

export function isAttributeName(name: string): boolean {
  return name.length <= NAME_LENGTH_MAX && /^[\w-]+(\.[\w-]+)*$/.test(name) && !/^(aws|amazon)\./i.test(name);
}

export function isAttributeType(type: string): boolean {
  return type.length <= TYPE_LENGTH_MAX && /^(String|Number|Binary)(\.|$)/.test(type) && !FORBIDDEN_CHARACTER.test(type);
}

export function isBinary(type: string): boolean {
  return type.startsWith("Binary");
}

export function readAttributes(given: ReadonlyMap<string, Input>): Attribute[] {
  if (given.size > ATTRIBUTES_MAX)
    throw invalid(`Number of message attributes [${given.size}] exceeds the allowed maximum [${ATTRIBUTES_MAX}].`);
  return Array.from(given, ([name, input]) => {
    if (!isAttributeName(name)) {
      const rule = /^[\w.-]*$/.test(name)
        ? `It must have 1 to ${NAME_LENGTH_MAX} characters, must not begin with AWS. or Amazon., and may have single periods only between other characters.`
        : "Attribute name can contain A-Z, a-z, 0-9, underscore (_), hyphen (-), and period (.) characters.";
      throw invalid(`The message attribute name '${shown(name)}' is invalid. ${rule}`);
    }
    const type = input.text("DataType") ?? "";
    if (isAttributeType(type)) return { name, type, value: readValue(name, type, input) };
    throw invalid(
      `The message attribute '${name}' has an invalid message attribute type, the set of supported type prefixes is Binary, Number, and String.`,
    );
  });
}

function readValue(name: string, type: string, input: Input): Uint8Array {
  const text = input.text(isBinary(type) ? "BinaryValue" : "StringValue") ?? "";
  if (text === "") throw invalid(`Message (user) attribute '${name}' must contain a non-empty value of type '${type}'.`);
  if (isBinary(type)) {
    try {
      return Uint8Array.fromBase64(text);
    } catch {
      throw invalid(`The value of the message attribute '${name}' is not base64.`);
    }
  }
  if (FORBIDDEN_CHARACTER.test(text))
    throw invalid(`The value of the message attribute '${name}' has a character that only type Binary allows.`);
  if (type.startsWith("Number") && !NUMBER.test(text)) throw invalid(`The value of the message attribute '${name}' is not a number.`);
  return Buffer.from(text);
}

function invalid(message: string): SqsError {
  return new SqsError("InvalidParameterValue", message);
}

/** What the attributes count towards the size of their message. */
export function sizeOfAttributes(attributes: readonly Attribute[]): number {
  return attributes.reduce((sum, { name, type, value }) => sum + name.length + Buffer.byteLength(type) + value.length, 0);
}

/** Returns undefined if there are no attributes. Some SDKs compute it too, and reject a response that differs. */
export function md5OfAttributes(attributes: readonly Attribute[]): string | undefined {
  if (attributes.length === 0) return undefined;
  const md5 = createHash("md5");
  const addField = (bytes: Uint8Array): void => {
    const length = Buffer.alloc(4);
    length.writeUInt32BE(bytes.length);
    md5.update(length).update(bytes);
  };
  for (const { name, type, value } of attributes.toSorted((left, right) => (left.name < right.name ? -1 : 1))) {
    addField(Buffer.from(name));
    addField(Buffer.from(type));
    md5.update(Uint8Array.of(isBinary(type) ? 2 : 1));
    addField(value);
  }
  return md5.digest("hex");
}

export function showAttributes(attributes: readonly Attribute[]): Output | undefined {
  if (attributes.length === 0) return undefined;
  const show = ({ type, value }: Attribute): Output =>
    isBinary(type) ? { BinaryValue: value.toBase64(), DataType: type } : { StringValue: utf8Decoder.decode(value), DataType: type };
  return Object.fromEntries(attributes.map((attribute) => [attribute.name, show(attribute)]));
}
