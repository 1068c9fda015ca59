/**
 * Keeps the records of one call of `once` in step with what the program has really processed. clients/README.md says what
 * counts as processed after a failure.
 */

import type { Entry, Records } from "./processed.js";

interface Progress<T> {
  entry: Entry<T>;
  isRecorded: boolean;
  /** A loop has reached it. */
  isReached?: boolean;
  isRead?: boolean;
  hasFailed?: boolean;
  /** Its record must not stay. */
  isWithdrawn?: boolean;
}

export class Once<T> {
  readonly #records: Records<T>;
  readonly #all: Map<T, Progress<T>>;
  /** The one that the program's loop is at. */
  #current: Progress<T> | undefined;

  constructor(records: Records<T>) {
    this.#records = records;
    this.#all = new Map(
      records.fresh.map((entry) => [entry.item, { entry, isRecorded: !records.isAutocommit }]),
    );
  }

  /** The new transactions, in an array that reports how far a loop over it gets. */
  items(): T[] {
    const items = [...this.#all.keys()];
    return Object.defineProperty(items, Symbol.iterator, { value: () => this.#iterate(items) });
  }

  *#iterate(items: T[]): Generator<T, void, undefined> {
    try {
      for (const item of items.values()) {
        const progress = this.#begin(item, "isReached");
        this.#current = progress;
        yield item;
        this.#current = undefined;
        // No rollback would take such a record back, so it is written after the work.
        if (this.#records.isAutocommit && progress?.isRead) {
          this.#record(progress);
        }
      }
    } finally {
      if (this.#current) {
        this.#withdrawAfter(this.#current);
        this.#current.isWithdrawn ||= !this.#current.isRecorded && this.#records.isAutocommit;
      }
    }
  }

  /** Whether the program has left its loop before the end, or a transaction has failed. */
  get isInterrupted(): boolean {
    return this.#current !== undefined || [...this.#all.values()].some((each) => each.hasFailed);
  }

  noteRead(item: T): void {
    this.#begin(item, "isRead");
  }

  fail(item: T): void {
    const progress = this.#all.get(item);
    if (progress) {
      progress.hasFailed = true;
      this.#withdraw(progress);
      this.#withdrawAfter(progress);
    }
  }

  failAll(): void {
    if (this.#records.isAutocommit) {
      for (const item of this.#current ? [this.#current.entry.item] : this.#all.keys()) {
        this.fail(item);
      }
      return;
    }
    this.#records.rollBack();
    for (const progress of this.#all.values()) {
      progress.hasFailed ||= !!(progress.isRead || progress.isReached);
      progress.isRecorded = false;
    }
  }

  /**
   * Is called before the peer learns the result, and returns whether no record was withdrawn. `hasLeft`: the program has
   * left its loop over the batches.
   */
  async finish(hasLeft: boolean): Promise<boolean> {
    const all = [...this.#all.values()];
    try {
      for (const progress of all.filter((each) => each.isWithdrawn)) {
        // Again, because the program may have rolled back to a savepoint of its own.
        await this.#records.forget(progress.entry);
      }
    } catch (error) {
      process.emitWarning(`once cannot check that failed transactions have no record: ${error}`);
    }
    if (this.#records.isAutocommit && !hasLeft) {
      for (const progress of all.filter((each) => !each.isWithdrawn)) {
        this.#record(progress);
      }
    }
    return all.every((each) => !each.isWithdrawn);
  }

  #begin(item: T, how: "isRead" | "isReached"): Progress<T> | undefined {
    const progress = this.#all.get(item);
    if (progress && !progress.hasFailed) {
      progress[how] = true;
      progress.isWithdrawn &&= !this.#records.isAutocommit;
      if (!this.#records.isAutocommit) {
        this.#record(progress);
      }
    }
    return progress;
  }

  #record(progress: Progress<T>): void {
    if (!progress.isRecorded && !progress.hasFailed) {
      this.#records.record(progress.entry);
      progress.isRecorded = true;
      progress.isWithdrawn = false;
    }
  }

  /** Withdraws the later ones that the program has not begun, because it may stop here and commit. */
  #withdrawAfter(last: Progress<T>): void {
    const all = [...this.#all.values()];
    for (const progress of all.slice(all.indexOf(last) + 1)) {
      if (!progress.isRead) {
        this.#withdraw(progress);
      }
    }
  }

  #withdraw(progress: Progress<T>): void {
    if (progress.isRecorded) {
      // PostgreSQL refuses every statement after an error. `finish` tries again.
      this.#records.forget(progress.entry).catch(() => undefined);
    }
    progress.isRecorded = false;
    progress.isWithdrawn = true;
  }
}
