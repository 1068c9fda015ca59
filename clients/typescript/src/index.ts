/** Client of a Sorcha network: of the peer beside your application, or of several peers with TLS and failover. */

export { Incomplete } from "./body.js";
export type { SubscribeOptions } from "./consumer.js";
export type { PeerOptions } from "./endpoint.js";
export { CertificateError, Refused, Unavailable } from "./errors.js";
export { Peer } from "./peer.js";
export type { AsyncSqlDatabase, SqlDatabase } from "./processed.js";
export { Pending, type Receipt } from "./receipt.js";
export type { SubmitOptions } from "./submission.js";
export { type Batch, type Erasure, type Gap, Missed, Transaction } from "./transaction.js";
