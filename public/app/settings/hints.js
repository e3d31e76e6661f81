/** The hints of the fields of settings. The node's descriptions are written for the API, which has fixed units and null. */
import { SIZE_LIMIT_SETTING } from "./retention.js";

/** For the settings whose descriptions make no sense beside a field. */
const HINTS = {
  partitions: "It can only grow. More than 1 makes a stream a topic, and most keys then move to another partition",
  [SIZE_LIMIT_SETTING]: "Trims all but the newest records that hold this much before compression, in each partition or segment",
  compactRetention: "Whether retention also trims a compacted stream. It does unless you choose ignore",
  schemaContext: "The registry's context that has the schemas, or . for its default context. If this is empty, the server looks for it",
  avroBytes: "Whether a key or body that is only Avro bytes or a decimal has its length first. If not set, one that may is not decoded",
  files: "Writes the records continuously as files, or with iceberg as a table",
};

/** The settings of which having no value does not mean that something is off. */
const NEVER_OFF = ["compactRetention", "avroBytes"];

export function hintOf({ name, description }) {
  return (
    HINTS[name] ??
    description
      .replaceAll("`", "")
      .replace(/^Elastic topics only: (.)/, (_, letter) => letter.toUpperCase())
      .replace(/(than|above) this many (milliseconds|bytes)/, "$1 this")
      .replace("this many milliseconds old", "this old")
      .replace("this many milliseconds ahead", "this far ahead")
      .replace("this many milliseconds", "this long")
      .replace("this many bytes", "this much")
  );
}

/** Returns what a list calls one of the setting's choices. */
export function choiceText({ name }, choice) {
  if (choice === null && NEVER_OFF.includes(name)) return "not set";
  return choice === true ? "on" : choice || "off";
}
