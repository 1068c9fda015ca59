/** Calls the handler of `consume` for one transaction, within a database transaction if there is a database. */

import { inspect, types } from "node:util";
import { type Database, UnusableDatabase } from "./database.js";
import { messageOf } from "./errors.js";
import { type Entry, record, tablesFor } from "./processed.js";
import type { Table } from "./sql.js";
import { type Delivery, type Transaction, toEntry } from "./transaction.js";

/** `postponed`: the database has failed before the handler began, which does not count as an attempt. */
export type Outcome = { kind: "processed" } | { kind: "failed" | "postponed"; reason: string };

class UnusableHandler extends TypeError {
  constructor(what: string) {
    super(`the handler is ${what}: give a plain or async function`);
  }
}

export class HandlerRunner {
  readonly #createdTables = new Set<Table>();

  constructor(
    readonly handler: (transaction: Transaction, database: never) => unknown,
    readonly database: Database | undefined,
  ) {
    if (typeof handler !== "function") {
      throw new UnusableHandler(`of the type ${typeof handler}`);
    }
    if (types.isGeneratorFunction(handler as unknown)) {
      throw new UnusableHandler("a generator, whose code would never run");
    }
  }

  /** Calls `onReady` once the database, if any, has worked. Rejects only if no later attempt can succeed. */
  async run(transaction: Transaction, delivery: Delivery, onReady: () => void): Promise<Outcome> {
    const { handler, database } = this;
    let hasBegun = false;
    const call = async (driver?: unknown) => {
      hasBegun = true;
      onReady();
      if (types.isGeneratorObject(await handler(transaction, driver as never))) {
        throw new UnusableHandler("a function that returns a generator, whose code would never run");
      }
      if (delivery.failure !== undefined) {
        throw new Error(delivery.failure);
      }
    };
    try {
      await (database ? this.#callOnce(database, toEntry(transaction), call) : call());
      if (!hasBegun) {
        onReady();
      }
      return { kind: "processed" };
    } catch (error) {
      if (
        error instanceof UnusableHandler ||
        error instanceof UnusableDatabase ||
        (!hasBegun && error instanceof TypeError)
      ) {
        throw error;
      }
      const reason = error instanceof Error || typeof error === "string" ? messageOf(error) : inspect(error);
      // No attempt at an erased transaction can succeed.
      return delivery.isErased ? { kind: "processed" } : { kind: hasBegun ? "failed" : "postponed", reason };
    }
  }

  async #callOnce(
    database: Database,
    entry: Entry<Transaction>,
    call: (driver: unknown) => Promise<void>,
  ): Promise<void> {
    const missing = tablesFor([entry]).filter((table) => !this.#createdTables.has(table));
    if (missing.length > 0) {
      // In a database transaction of their own, so that other handlers do not wait for this one.
      await database.transact((session) => session.create(missing));
      for (const table of missing) {
        this.#createdTables.add(table);
      }
    }
    await database.transact(async (session) => {
      const steps = record([entry]);
      let step = steps.next();
      while (!step.done) {
        step = steps.next((await session.count(...step.value)) > 0);
      }
      if (step.value.length > 0) {
        await call(session.driver);
      }
    });
  }
}
