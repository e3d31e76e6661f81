/** With fewer garbage collections, Go's compiler takes about a quarter less time, and writes the same code. */
export const GO_BUILD_ENVIRONMENT = { GOGC: "400", GOMEMLIMIT: "3GiB" };
