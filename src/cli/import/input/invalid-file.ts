/** A file cannot be imported. The message names the line or row, the cause and the remedy; the caller adds the file's name. */
export class InvalidFile extends Error {
  override readonly name = "InvalidFile";
}
