const PAGE_BYTES = 65_536;

/** An instance of one of the modules in `binaries.ts`, with its own memory. */
export class WasmModule<Exports> {
  readonly exports: Exports;
  /** The whole memory. `reserve` may replace it, which empties the views of the old one. */
  heap: Uint8Array;
  readonly #memory: WebAssembly.Memory;

  /** False for a binary with SIMD if the runtime lacks that, as it does on an x64 CPU without AVX. */
  static isSupported(base64: string): boolean {
    return WebAssembly.validate(Buffer.from(base64, "base64"));
  }

  constructor(base64: string) {
    const { exports } = new WebAssembly.Instance(new WebAssembly.Module(Buffer.from(base64, "base64")));
    this.exports = exports as Exports;
    this.#memory = exports.memory as WebAssembly.Memory;
    this.heap = new Uint8Array(this.#memory.buffer);
  }

  /** Grows the memory to at least this size. It never shrinks, but a page takes no memory until it is written. */
  reserve(bytes: number): void {
    if (bytes <= this.heap.length) return;
    this.#memory.grow(Math.ceil((bytes - this.heap.length) / PAGE_BYTES));
    this.heap = new Uint8Array(this.#memory.buffer);
  }
}
