/** What the peer answers to a submission. */

/** A transaction that the peer has stored. */
export interface Receipt {
  /** 64 hexadecimal digits, the same at every peer. */
  id: string;
  /** Whether only the members of its register get it. */
  private: boolean;
  /** The key was used before, and `id` is that of the earlier transaction. */
  duplicate: boolean;
  /** Other peers that are known to hold it; counted only with `ack`. */
  holders: number;
}

/**
 * The peer has stored the transaction, but fewer other peers hold it than `ack` asked for. It continues to spread. To wait
 * longer, submit it again with the same `key`.
 */
export class Pending extends Error {
  readonly id: string;

  constructor(
    readonly receipt: Receipt,
    readonly wanted: number | "local" | "site" | "zone",
    readonly key: string,
  ) {
    const holders =
      wanted === "site" || wanted === "zone"
        ? `no peer of another ${wanted} holds it`
        : `only ${receipt.holders} of ${wanted} other peers hold it`;
    super(
      `transaction ${receipt.id} is stored, but ${holders}: to wait longer, submit it again with the key '${key}'`,
    );
    this.name = "Pending";
    this.id = receipt.id;
  }
}
