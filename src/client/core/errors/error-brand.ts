/**
 * Makes `instanceof` hold across copies of the client. A program may load several: as ES modules and as CommonJS, or from `picomq` and
 * from `picomq-client`. A worker of one copy must still recognize the `PermanentError` that a handler took from another.
 */

/** Call it in the static block of every exported error class. Copies of other versions rely on `name`, so it must never change. */
export function brandErrorClass(errorClass: { readonly prototype: Error }, name: string): void {
  const brand = Symbol.for(`picomq.${name}`);
  Object.defineProperty(errorClass.prototype, brand, { value: true });
  Object.defineProperty(errorClass, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // A program's subclass inherits this method, and must match only its own instances.
      if (this !== errorClass) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === "object" && value !== null && brand in value;
    },
  });
}
