/** The peer as an application uses it: submit and subscribe. */

import { Consumer, type SubscribeOptions } from "./consumer.js";
import type { Content } from "./content.js";
import { Endpoint, type PeerOptions } from "./endpoint.js";
import { Pool } from "./pool.js";
import type { Receipt } from "./receipt.js";
import { type SubmitOptions, submit } from "./submission.js";
import { restartable } from "./subscription.js";
import type { Batch, Transaction } from "./transaction.js";

/** The peer at `HOST:PORT`, or the peers at one or more `https://HOST:PORT` with commas between them. */
export class Peer {
  readonly #endpoint: Endpoint;
  readonly #pool: Pool;

  constructor(address = "127.0.0.1:7451", options: PeerOptions = {}) {
    this.#endpoint = new Endpoint(address, options);
    this.#pool = new Pool(this.#endpoint);
  }

  /** The peer that SORCHA_API, SORCHA_TOKEN, SORCHA_TOKEN_FILE, SORCHA_CA and SORCHA_CA_FILE describe. */
  static fromEnv(): Peer {
    const { SORCHA_API, SORCHA_TOKEN, SORCHA_TOKEN_FILE, SORCHA_CA, SORCHA_CA_FILE } = process.env;
    const options = {
      token: SORCHA_TOKEN,
      tokenFile: SORCHA_TOKEN_FILE,
      ca: SORCHA_CA,
      caFile: SORCHA_CA_FILE,
    };
    return new Peer(SORCHA_API || undefined, options);
  }

  /** Closes the connections that are kept for later submissions. The `Peer` stays usable. */
  close(): void {
    this.#pool.close();
  }

  /**
   * Publishes a transaction, once, and returns its id. A stream is sent as it comes, and therefore only once, even if the
   * peer is busy.
   */
  async submit(body: Content, options: SubmitOptions = {}): Promise<string> {
    return (await this.submitWithReceipt(body, options)).id;
  }

  /** Like `submit`, and also says whether the transaction is private, a duplicate, and held by other peers. */
  submitWithReceipt(body: Content, options: SubmitOptions = {}): Promise<Receipt> {
    return this.#pool.use((connection) => submit(connection, body, options));
  }

  /**
   * Every transaction, one at a time, for ever. The peer keeps the place under the name `cursor`. A transaction counts as
   * processed when the next one is asked for, unless its `fail` was called.
   */
  subscribe(cursor: string, options: SubscribeOptions = {}): AsyncGenerator<Transaction, void, undefined> {
    const endpoint = this.#endpoint;
    return restartable(async function* () {
      for await (const run of new Consumer(endpoint, cursor, options).run(100, 1)) {
        yield* run;
      }
    });
  }

  /**
   * Every transaction, in batches of at most `size`, for ever. Several programs may use the same `cursor`: each batch goes
   * to one of them, and to another one if that one fails.
   */
  batches(
    cursor: string,
    options: SubscribeOptions & { size?: number } = {},
  ): AsyncGenerator<Batch, void, undefined> {
    const { size = 1000 } = options;
    return restartable(() => new Consumer(this.#endpoint, cursor, options).run(size, size));
  }
}
