/** Reads the parameters of a request, which both protocols deliver in the shape of the JSON protocol. Unknown ones are ignored. */
import { isObject, type JsonObject } from "../../../lib/encoding/json-value.ts";
import { invalidParameter, missingParameter, SqsError } from "./errors.ts";

/** No list or map of a valid request is nearly this long. */
const ITEMS_MAX = 1000;

export class Input {
  constructor(private readonly members: JsonObject) {}

  /** Like every reader here, returns null if the parameter is absent or null. */
  text(name: string): string | null {
    const value = this.members[name] ?? null;
    if (value === null || typeof value === "string") return value;
    throw wrongType(name, "a string");
  }

  /** An empty string counts as absent. */
  requiredText(name: string): string {
    const value = this.text(name);
    if (value === null || value === "") throw missingParameter(name);
    return value;
  }

  /** The query protocol sends numbers as text. `rule` replaces the usual reason for a number out of range. */
  integer(name: string, min: number, max: number, rule?: string): number | null {
    const value = this.members[name] ?? null;
    if (value === null) return null;
    if (typeof value !== "number" && typeof value !== "string") throw wrongType(name, "an integer");
    const number = parseInteger(String(value));
    if (number === null) throw invalidParameter(name, value, `${name} must be an integer.`);
    if (number < min || number > max) throw invalidParameter(name, value, rule ?? `${name} must be >= ${min} and <= ${max}.`);
    return number;
  }

  texts(name: string): string[] {
    return this.#list(name).map((item) => {
      if (typeof item === "string") return item;
      throw wrongType(name, "a list of strings");
    });
  }

  structures(name: string): Input[] {
    return this.#list(name).map((item) => {
      if (isObject(item)) return new Input(item);
      throw wrongType(name, "a list of objects");
    });
  }

  /** Some clients send a number or a boolean as such, which SQS accepts. */
  textMap(name: string): Map<string, string> {
    return this.#map(name, (value) => {
      if (typeof value === "object") throw wrongType(name, "a map of strings");
      return String(value);
    });
  }

  structureMap(name: string): Map<string, Input> {
    return this.#map(name, (value) => {
      if (isObject(value)) return new Input(value);
      throw wrongType(name, "a map of objects");
    });
  }

  #list(name: string): readonly unknown[] {
    const value = this.members[name] ?? [];
    // In the query protocol, SDKs send an empty list as a parameter without a value.
    if (value === "") return [];
    if (Array.isArray(value) && value.length <= ITEMS_MAX) return value;
    throw wrongType(name, `a list of at most ${ITEMS_MAX} items`);
  }

  #map<Value>(name: string, read: (value: unknown) => Value): Map<string, Value> {
    const value = this.members[name] ?? null;
    // PHP encodes an empty map as a list.
    if (value === null || (Array.isArray(value) && value.length === 0)) return new Map();
    const keys = isObject(value) ? Object.keys(value) : [];
    if (!isObject(value) || keys.length > ITEMS_MAX) throw wrongType(name, `a map of at most ${ITEMS_MAX} entries`);
    return new Map(keys.map((key) => [key, read(value[key])]));
  }
}

export function parseInteger(text: string): number | null {
  return /^-?\d{1,15}$/.test(text) ? Number(text) : null;
}

function wrongType(name: string, expected: string): SqsError {
  return new SqsError("InvalidParameterValue", `The parameter ${name} must be ${expected}.`);
}
