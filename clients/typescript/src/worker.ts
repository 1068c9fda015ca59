/** What one call of `consume` tells the peer about itself. */

import { randomBytes } from "node:crypto";
import { hostname } from "node:os";

// The peer's limits for the parameters `worker`, `slots` and `problem`.
const HOST_CHARS_MAX = 60;
const SLOTS_MAX = 100_000;
const PROBLEM_CHARS_MAX = 200;
/** A password in a URL or a connection string, which a driver's error may quote. The groups are the text before it. */
const PASSWORD =
  /(:\/\/[^\s:/]*:)\S*(?=@)|((?:password|pwd)\s*=\s*)(?:(?:'(?:\\.|[^'\\])*'|"[^"]*"|\{[^}]*\})+|\S+)/gi;

export class Worker {
  readonly #name = `${hostname().slice(0, HOST_CHARS_MAX)}-${process.pid}-${randomBytes(3).toString("hex")}`;
  /** How many handlers run. */
  running = 0;
  /** Why no handler can begin, or an empty text. */
  problem = "";
  #isProblemSent = false;

  constructor(
    /** How many handlers may run at a time. */
    readonly slots: number,
    /** Asks for a batch only while no other batch of the cursor is leased. */
    readonly isOrdered: boolean,
  ) {}

  /** Whether the peer still shows a problem that is over. */
  get hasSolvedProblem(): boolean {
    return this.#isProblemSent && !this.problem;
  }

  /** The parameters for the next request. */
  describe(held: number): URLSearchParams {
    const problem = this.problem.replace(PASSWORD, "$1$2***").slice(0, PROBLEM_CHARS_MAX);
    this.#isProblemSent = problem !== "";
    return new URLSearchParams({
      worker: this.#name,
      slots: `${Math.min(this.slots, SLOTS_MAX)}`,
      free: `${Math.min(this.slots - this.running, SLOTS_MAX)}`,
      held: `${held}`,
      ...(problem ? { problem } : {}),
    });
  }
}
