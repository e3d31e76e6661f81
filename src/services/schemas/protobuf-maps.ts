/**
 * Recognises the maps of a schema that was registered in compiled form, where a map is a list of entries with the option `map_entry`.
 *
 * Karapace drops that option when it converts such a schema to text. Its text never has `map<…>` or `map_entry`, and gives every type
 * by its full name with a leading dot, which people rarely do. Only in such a text is a list presumed to be a map.
 */
import protobuf from "protobufjs";
import { LENGTH, MessageFields, SCALARS, VARINT } from "./protobuf-wire.ts";

const MAP_KEY_TYPE = /^(?:string|bool|(?:[su]?int|s?fixed)(?:32|64))$/;

/** Returns the full names of the fields of one file that are probably maps, although it does not say so. */
export function presumedMapsIn(text: string): string[] {
  if (!text.includes("Entry")) return [];
  const messages = allMessagesIn(protobuf.parse(text, { keepCase: true }).root);
  const fields = messages.flatMap(({ fieldsArray }) => fieldsArray);
  const declaresMaps = fields.some(({ map }) => map) || messages.some((message) => message.getOption("map_entry") !== undefined);
  const hasFullNames = fields.every(({ type }) => type.startsWith(".") || Object.hasOwn(SCALARS, type));
  if (declaresMaps || !hasFullNames) return [];
  return messages.flatMap((message) => message.fieldsArray.filter((field) => hasFormOfMap(field, message)).map(({ fullName }) => fullName));
}

function allMessagesIn({ nestedArray }: protobuf.NamespaceBase): protobuf.Type[] {
  return nestedArray.flatMap((nested) => {
    if (nested instanceof protobuf.Type) return [nested, ...allMessagesIn(nested)];
    return nested instanceof protobuf.Namespace ? allMessagesIn(nested) : [];
  });
}

/** The compiler makes the map `unit_prices` a list of the nested `UnitPricesEntry`, with a key and a value. */
function hasFormOfMap({ name, type, repeated }: protobuf.Field, message: protobuf.Type): boolean {
  const entry = message.get(`${name.replace(/(?:^_*|_+)(.?)/g, (_, letter: string) => letter.toUpperCase())}Entry`);
  if (!repeated || !(entry instanceof protobuf.Type) || entry.fullName !== type) return false;
  const { 1: key, 2: value } = entry.fieldsById;
  const isPair = entry.fieldsArray.length === 2 && entry.fieldsArray.every((field) => !field.repeated);
  return isPair && key?.name === "key" && value?.name === "value" && MAP_KEY_TYPE.test(key.type);
}

/** Whether two entries of the field `id` have the same key, which shows that it is a list after all. */
export function hasRepeatedKey(fields: MessageFields, id: number, keyWireType: number): boolean {
  const keys = new Set<string>();
  let entryCount = 0;
  fields.each(id, LENGTH, (entry) => {
    const key = new MessageFields(entry).last(1, keyWireType);
    entryCount += 1;
    if (keyWireType === LENGTH) keys.add(key.rest().toHex());
    else if (keyWireType === VARINT) keys.add(String(key.varint()));
    // An absent key reads as eight zero bytes, whatever its width.
    else keys.add(key.rest().toHex().replace(/0+$/, ""));
  });
  return keys.size < entryCount;
}
