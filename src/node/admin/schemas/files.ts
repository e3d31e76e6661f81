/** Request and response schemas of `/admin/files`. */
import { Type as t } from "@sinclair/typebox";

export const FilesClaimRequest = t.Object(
  { claim: t.Literal(true, { description: "Confirms that no other cluster writes to this node's files root" }) },
  { $id: "FilesClaimOrder", additionalProperties: false },
);

export const FilesClaimResponse = t.Object(
  {
    root: t.String({ description: "The files root of this node" }),
    isNew: t.Boolean({ description: "False if the cluster could write there already" }),
  },
  { $id: "FilesClaim" },
);
