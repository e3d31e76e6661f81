import { describeValue, invalidInput } from "../core/input.ts";

/** Throws `bad_request` for an unknown option. A `delay` or a `timeout`, as other job queues spell them, would silently have no effect. */
export function checkOptionNames(method: string, options: unknown, names: readonly string[]): void {
  if (typeof options !== "object" || options === null)
    throw invalidInput(`the options of ${method} are ${describeValue(options)}; pass an object`);
  const unknown = Object.keys(options).find((name) => !names.includes(name));
  if (unknown !== undefined) throw invalidInput(`${method} has no option ${JSON.stringify(unknown)}; use ${names.join(", ")}`);
}
