/** The boundary between the authenticator and `oidc/`, which a node loads only if it has an OpenID Connect provider. */
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { TokenEntry } from "../../metadata/state/entries.ts";
import type { Accounts } from "./accounts.ts";
import type { Grant, GrantSource } from "./grant.ts";
import type { UserRequest } from "./signed-token.ts";

export interface Users {
  /** Ends the error for a credential that has no known form. */
  readonly malformedAdvice: string;
  /** Whether a JWT claims to be from a provider, whatever its algorithm. Verifies nothing. */
  namesIssuer(credential: string): boolean;
  /** Rejects with `unauthenticated`, or with `unavailable` if this node cannot tell yet. */
  verify(credential: string): Promise<Grant>;
  /** For a user whom another node has verified. Throws `unauthenticated`. */
  grantOf(token: TokenEntry, request: UserRequest): Grant;
}

/** What the authenticator offers to `Users`. */
export interface UsersHost {
  readonly metadata: Pick<Metadata, "view">;
  readonly source: GrantSource;
  readonly accounts: Accounts;
  /** Waits for tokens that were just issued on other nodes. Returns false if the view was current already. */
  awaitView(): Promise<boolean>;
  /** Makes the next request of each user verify its token again. */
  forgetUsers(): void;
}
