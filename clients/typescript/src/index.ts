/** Client of a Sorcha network: of the peer beside your application, or of several peers with TLS and failover. */

export { Incomplete } from "./body.js";
export type { CallOptions } from "./connection.js";
export type { ConsumeOptions } from "./consume.js";
export type { CursorInfo } from "./cursor.js";
export type { SubscribeOptions } from "./cursor-client.js";
export type { DatabaseSource } from "./database.js";
export type { PeerOptions } from "./endpoint.js";
export { CertificateError, Refused, Unavailable } from "./errors.js";
export type { FetchedBatch, FetchOptions } from "./fetch.js";
export { Peer } from "./peer.js";
export { Pending, type Receipt } from "./receipt.js";
export type { AsyncSqlDatabase, SqlDatabase } from "./sql.js";
export type { AckOptions, Submission, SubmitOptions } from "./submission.js";
export type { SubmissionResult } from "./submit-many.js";
export { type Batch, type Erasure, type Gap, Missed, Transaction } from "./transaction.js";
