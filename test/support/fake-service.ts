/** A service of which a test needs only part. Unlike a cast, it checks the given members' types, and it names a missing member. */
export function fakeService<Service extends object>(name: string, members: NoInfer<Partial<Service>> = {}): Service {
  return new Proxy(members as Service, {
    get(target, member) {
      // `await` asks every value for `then`.
      if (member in target || typeof member === "symbol" || member === "then") return Reflect.get(target, member);
      return () => {
        throw new Error(`the test did not provide ${name}.${member}`);
      };
    },
  });
}
