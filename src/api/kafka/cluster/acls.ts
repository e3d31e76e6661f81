/** The ACL requests, which get the response of a Kafka broker without an authorizer. Tools know that one, and carry on without ACLs. */
import type { Handlers } from "../handler.ts";
import { ERROR_CODES } from "../wire/errors.ts";
import { checkCount } from "./each-topic.ts";

const DISABLED = {
  errorCode: ERROR_CODES.SECURITY_DISABLED,
  errorMessage: "No Authorizer is configured: PicoMQ has no ACLs; give each client a token with the scope that it needs",
};

export const ACL_HANDLERS: Handlers = {
  DescribeAcls: () => ({ ...DISABLED, resources: [] }),
  CreateAcls({ body: { creations } }) {
    checkCount(creations);
    return { results: creations.map(() => DISABLED) };
  },
  DeleteAcls({ body: { filters } }) {
    checkCount(filters);
    return { filterResults: filters.map(() => ({ ...DISABLED, matchingAcls: [] })) };
  },
};
