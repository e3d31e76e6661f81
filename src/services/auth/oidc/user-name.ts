/** Chooses the text by which an administrator can look a user up at the provider. It is only ever shown, and decides no right. */
import type { Claims } from "./claims.ts";

/** Names that are unique come before a display name. `oid` is the id that Entra's portal shows, which an application's token has too. */
const NAME_CLAIMS = ["preferred_username", "upn", "email", "unique_name", "username", "name", "oid"];
const USER_NAME_CHARACTERS_MAX = 256;

/** Returns null if the token has none. */
export function readUserName(claims: Claims): string | null {
  for (const claim of NAME_CLAIMS) {
    // Anyone can enter another person's address.
    if (claim === "email" && (claims.email_verified === false || claims.email_verified === "false")) continue;
    const name = claims[claim];
    if (typeof name === "string" && name.trim() !== "") return name.slice(0, USER_NAME_CHARACTERS_MAX).toWellFormed();
  }
  return null;
}
