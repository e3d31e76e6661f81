/** Replaces a method of a class with what `replace` makes of it. Returns a function that undoes the patch. */
export function patchMethod<Target, Name extends keyof Target>(
  prototype: Target,
  name: Name,
  replace: (real: Target[Name]) => Target[Name],
): () => void {
  const real = prototype[name];
  prototype[name] = replace(real);
  return () => {
    prototype[name] = real;
  };
}
