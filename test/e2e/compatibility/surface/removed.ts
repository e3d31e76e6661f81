/**
 * The facts of the last release that no longer hold, each as `subject -> fact`. If its manual shows one, the changelog has the upgrade step.
 * Empty this list when a new release is recorded.
 */
import type { Area } from "./observe.ts";

export const REMOVED: Partial<Record<Area, readonly string[]>> = {};
