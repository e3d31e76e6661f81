/** Preloaded into a node, sets its clock back by a day, and that of its SQLite thread. */
import { DAY_MS } from "../../src/services/export/formats/paths.ts";

const now = Date.now;
Date.now = () => now() - DAY_MS;

globalThis.Worker = class extends Worker {
  constructor(url: string | URL, options: Bun.WorkerOptions = {}) {
    super(url, { ...options, preload: [import.meta.path] });
  }
};
