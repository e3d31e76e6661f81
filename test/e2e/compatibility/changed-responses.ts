/** What this checkout reports differently for the same stored data, on purpose. The changelog has the upgrade step for each. */

/** Up to 0.10.0, the format of a table was reported as `parquet`. */
const SAMPLES_WITH_TABLE = /^(tables|exactcolumns|formercolumns)-/;

/** Returns the responses that a release has recorded for a sample, as this checkout must give them. */
export function expectedResponses(sampleName: string, recorded: object): object {
  return JSON.parse(JSON.stringify(recorded), (member, value) => {
    if (member === "files" && value === "parquet" && SAMPLES_WITH_TABLE.test(sampleName)) return "iceberg";
    // No recorded description has this turned off, so each has the default, which was false in 0.10.0.
    if (member === "hideErrors") return true;
    if (member === "listsStoredParts") return undefined;
    return value;
  });
}
