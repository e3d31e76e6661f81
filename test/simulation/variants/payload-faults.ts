/** Variants that delete a payload that a record refers to. */
import type { NodeCore } from "../../../src/node/core/node-core.ts";

/** A scan covers only the records that the stream itself can still read. */
export function sweepWithoutForks({ streams, metadata }: NodeCore): void {
  const scanPayloads = streams.scanPayloads.bind(streams);
  streams.scanPayloads = async (request) => {
    const entry = metadata.view.streamById(request.streamId);
    if (entry?.isDeleted === true) return { claims: [], next: null };
    return scanPayloads({ ...request, from: request.from ?? entry?.startOffset ?? null });
  };
}

/** The owner trusts the check of the upload, however long ago it began. */
export function appendAfterClose({ streams }: NodeCore): void {
  const append = streams.append.bind(streams);
  streams.append = (request) => append({ ...request, payloads: request.payloads && { ...request.payloads, tickets: [] } });
}
