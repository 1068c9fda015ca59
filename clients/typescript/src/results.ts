/** The result of each event of a batch, and the parameters that tell it to the peer. */

/** What the peer keeps of a reason. */
const REASON_CHARS_MAX = 200;

export class Results {
  reason = "";
  changedAtMs = performance.now();
  /** The peer's characters `a`, `f` and `-`, and `g` for an event that has failed as one of a group. */
  readonly #marks: string[];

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

  acknowledge(first: number, count = 1): void {
    this.#mark(first, count, "a");
  }

  fail(index: number, reason: string): void {
    this.reason = reason;
    this.#mark(index, 1, "f");
  }

  /** Fails the events that have no result yet. */
  failGroup(first: number, count: number, reason: string): void {
    this.reason = reason;
    this.#mark(first, count, "g");
  }

  toCharacters(): Record<string, string> {
    const results = this.#marks.join("").replaceAll("g", "f");
    return { results, ...this.#toReason(results.includes("f")) };
  }

  toCounts(): Record<string, string> {
    const failed = /^a*([fg]*)/.exec(this.#marks.join(""))?.[1]?.length ?? 0;
    return { processed: `${this.processed}`, failed: `${failed}`, ...this.#toReason(failed > 0) };
  }

  #toReason(hasFailures: boolean): Record<string, string> {
    return hasFailures ? { reason: this.reason.slice(0, REASON_CHARS_MAX) } : {};
  }

  /** An event keeps its first result, which the peer may have got already. */
  #mark(first: number, count: number, mark: string): void {
    for (let index = first; index < first + count; index++) {
      if (this.#marks[index] === "-") {
        this.#marks[index] = mark;
      }
    }
    this.changedAtMs = performance.now();
  }
}
