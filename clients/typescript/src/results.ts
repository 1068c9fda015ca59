/** The result of each event of a batch, and the parameters that tell it to the peer. */

/** What the peer keeps of a reason. */
const REASON_CHARS_MAX = 200;

export class Results {
  changedAtMs = performance.now();
  /** The peer's characters `a`, `f` and `-`, and `g` for an event that has failed as one of a group. */
  readonly #marks: string[];
  /** The reason of each failed event that the peer has not got yet. A request can carry only one reason. */
  readonly #reasons = new Map<number, string>();

  constructor(events: number) {
    this.#marks = Array(events).fill("-");
  }

  /** The number of acknowledged events at the beginning. */
  get processed(): number {
    return `${this.#marks.join("")}-`.search(/[^a]/);
  }

  /** Whether `processed` alone says everything. */
  get isPrefix(): boolean {
    return /^a*-*$/.test(this.#marks.join(""));
  }

  /** Whether `processed` and `failed` say everything. With `failed` above 1, the peer blames no single event. */
  get fitsCounts(): boolean {
    return /^a*(f|g*)-*$/.test(this.#marks.join(""));
  }

  /** Whether the counts leave out an acknowledgement. */
  get hasLaterAcknowledgements(): boolean {
    return this.#marks.includes("a", this.processed);
  }

  get unsentReasons(): string[] {
    return [...new Set(this.#reasons.values())];
  }

  isFailureSent(index: number): boolean {
    return this.#marks[index] === "f" && !this.#reasons.has(index);
  }

  acknowledge(first: number, count = 1): void {
    this.#mark(first, count, "a");
  }

  fail(index: number, reason: string): void {
    this.#mark(index, 1, "f", reason);
  }

  /** Fails the events that have no result yet. */
  failGroup(first: number, count: number, reason: string): void {
    this.#mark(first, count, "g", reason);
  }

  /** With `only`, the failures that have another reason are left out. */
  toCharacters(only?: string): { results: string; reason?: string } {
    const isLeftOut = (index: number) => only !== undefined && (this.#reasons.get(index) ?? only) !== only;
    const results = this.#marks
      .map((mark, index) => (isLeftOut(index) ? "-" : mark.replace("g", "f")))
      .join("");
    const [first, second] = this.unsentReasons;
    const reason = only ?? (second === undefined ? first : "several transactions have failed");
    return { results, ...(reason ? { reason } : {}) };
  }

  toCounts(): Record<string, string> {
    const failed = /^a*(f|g*)/.exec(this.#marks.join(""))?.[1]?.length ?? 0;
    const reason = this.#reasons.get(this.processed);
    return { processed: `${this.processed}`, failed: `${failed}`, ...(reason ? { reason } : {}) };
  }

  noteSent(characters: string): void {
    for (const { index } of characters.matchAll(/f/g)) {
      this.#reasons.delete(index);
    }
  }

  /** An event keeps its first result, which the peer may have got already. */
  #mark(first: number, count: number, mark: string, reason?: string): void {
    for (let index = first; index < first + count; index++) {
      if (this.#marks[index] === "-") {
        this.#marks[index] = mark;
        if (reason !== undefined) {
          this.#reasons.set(index, reason.slice(0, REASON_CHARS_MAX));
        }
      }
    }
    this.changedAtMs = performance.now();
  }
}
