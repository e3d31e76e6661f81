/**
 * Decodes the binary data of one exported file in which it is text. That is base64 if the rows came from an export's JSON Lines, and DuckDB's
 * text of a blob if they came from Parquet. A cell such as `ping` fits both, so any cell of the file may decide for all of them. The
 * results are therefore only final once the whole file has been read.
 */
import { decodeUtf8 } from "../../../lib/bytes.ts";
import { decodeBase64, decodeBlobText } from "./converted-cells.ts";

export class BinaryText {
  /** Set by a `value` that cannot be DuckDB's text of a blob. All values of a file have one type. */
  #hasTextValues = false;
  /** Set by a cell of a `_binary` column that an export would not write as base64. */
  #hasBlobText = false;
  /** Set by a cell that is base64 beyond coincidence. */
  #hasBase64 = false;
  #hasValues = false;
  #doubtfulCell: string | null = null;

  /**
   * A cell that may mean either of two bodies. Only a JSON stream has words such as `ping` in `value_binary`, so there is no doubt in a
   * file without any `value`.
   */
  get doubtfulCell(): string | null {
    return this.#hasValues && !this.#hasBlobText && !this.#hasBase64 ? this.#doubtfulCell : null;
  }

  /** Decodes a cell of a `_binary` column. Returns null if it has neither form. */
  decode(text: string, column: string): Uint8Array | null {
    const bytes = this.#hasBlobText ? null : decodeBase64(text);
    if (bytes === null || bytes.toBase64() !== text) {
      this.#hasBlobText = true;
      return decodeBlobText(text);
    }
    if (this.#hasBase64 || text === "") return bytes;
    // Binary keys and headers are not UTF-8, so their blobs always have an escape.
    if (column !== "value_binary" || text.endsWith("=") || decodeUtf8(bytes) !== null) this.#hasBase64 = true;
    else this.#doubtfulCell ??= text;
    return bytes;
  }

  /** Returns null unless this JSON text is a binary `value`. */
  decodeValue(json: string): Uint8Array | null {
    if (this.#hasTextValues || json === "null") return null;
    this.#hasValues = true;
    const blob = json.startsWith('"') ? decodeBlobText(JSON.parse(json)) : null;
    this.#hasTextValues = blob === null;
    return blob;
  }
}
