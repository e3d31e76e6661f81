/** What a user has typed and not sent. It outlasts their token's expiry, but neither a logout nor another user's login in the tab. */
import { session } from "./session.js";

export class UserDrafts extends Map {
  /** `owner` is the `session.user` who has typed the `entries`. */
  constructor({ owner = null, entries = [] } = {}) {
    super(entries);
    this.owner = owner;
    session.addEventListener("logout", () => this.clear());
    session.addEventListener("identify", () => {
      if (this.owner !== null && this.owner !== session.user) this.clear();
      this.owner = session.user;
    });
  }
}
