/** What the routes that take the filters of a search declare alike. */
import { Type as t } from "@sinclair/typebox";
import { OMISSION_REASONS } from "../../../../services/search/omissions.ts";

export const SEARCH_FILTERS = {
  key: { description: "The whole key.", schema: t.String() },
  text: { description: "Text in the key, a header or the body, in any case.", schema: t.String() },
  header: { description: "`name` or `name=value`.", schema: t.Array(t.String()) },
  where: { description: "A condition on the JSON or decoded body, such as `.total > 100`.", schema: t.Array(t.String()) },
};

export const Omission = t.Object({
  reason: t.String({ description: `One of ${OMISSION_REASONS.map((reason) => `\`${reason}\``).join(", ")}. Later releases may add more.` }),
  count: t.Integer({ description: "The records so far." }),
  message: t.String({ description: "A sentence for the user, with the count and any remedy." }),
});
