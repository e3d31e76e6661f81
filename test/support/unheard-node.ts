/** The admin API's description of a node that has sent no heartbeat. */
export const UNHEARD_NODE = {
  nodeEpoch: 5,
  advertisedAddress: null,
  local: false,
  openingCount: 0,
  placedCount: 0,
  heartbeatAgeMs: null,
  failoverTimeoutMs: null,
  appliedIndex: null,
  openStreams: null,
  backlogBytes: null,
  recoveringNode: null,
  unreachableFrom: [],
  appendRecordsPerSec: null,
  appendBytesPerSec: null,
  kafkaAddress: null,
  zone: null,
};
