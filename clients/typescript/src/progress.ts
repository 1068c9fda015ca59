/**
 * Tells a slow line from a silent peer. Reads and writes say little about that: a write ends when a buffer has the bytes,
 * and a read waits for a whole TLS record and for each lost packet. Node.js cannot read the counters of a socket, so
 * they come from the tables of Linux.
 */

import { readFile, readlink } from "node:fs/promises";
import type { Socket } from "node:net";

// clients/README.md explains these times, which are the same in all client libraries.
export const CHECK_INTERVAL_MS = 250;
/** The longest time that a packet is expected to spend in buffers. */
export const QUEUE_DELAY_MS_MAX = 60_000;
/** How long a line counts as busy after a packet of a slow transfer. */
const BUSY_PERIOD_MS = 3_000;
/** Checks with progress from which a transfer is slow. A quick request and its answer cause fewer. */
const SLOW_CHECKS = 3;
/** 32 kbit/s. */
const SLOWEST_BYTES_PER_MS = 4;
/** Linux adds this to the time that it has measured for sending a packet again. */
const RESEND_MS_MIN = 200;

/** What Node.js keeps below a socket. It is not documented, so any part may be missing. */
interface Handle {
  fd?: number;
  bytesRead?: number;
  _parent?: Handle;
}

const tables = new Map<string, Promise<string>>();

/** All requests share one reading, because a table may list thousands of sockets. */
function readTable(name: string): Promise<string> {
  const forget = () => setTimeout(() => tables.delete(name), CHECK_INTERVAL_MS / 2).unref();
  const read = () => readFile(`/proc/self/net/${name}`, "latin1").catch(() => "");
  return tables.getOrInsertComputed(name, () => read().finally(forget));
}

/** The bytes that the other machine has not confirmed. `resendMs` is left out while TCP backs off. */
async function readSendQueue(
  socket: Socket,
  handle: Handle,
): Promise<{ bytes: number; resendMs: number | undefined } | undefined> {
  const inode = /\d+/.exec(await readlink(`/proc/self/fd/${handle.fd}`).catch(() => ""))?.[0];
  const table = inode ? await readTable(socket.remoteFamily === "IPv6" ? "tcp6" : "tcp") : "";
  // The columns are tx_queue:rx_queue, timer, retransmits, uid, probes, inode, references, pointer, and rto in 10 ms.
  const row = new RegExp(` (\\w{8}):\\w{8} \\S+ (\\w{8}) +\\d+ +\\d+ ${inode} +\\d+ \\w+ (\\d+)`).exec(table);
  if (!row) {
    return undefined;
  }
  const resendMs = Number(`0x${row[2]}`) === 0 ? Math.max(10 * Number(row[3]) - RESEND_MS_MIN, 0) : undefined;
  return { bytes: Number(`0x${row[1]}`), resendMs };
}

/** The packets that have arrived behind a lost one, at any socket. */
async function countReordered(): Promise<number> {
  const [names = [], values = []] = (await readTable("netstat")).split("\n", 2).map((row) => row.split(" "));
  return Number(values[names.indexOf("TCPOFOQueue")] ?? 0);
}

/** The way to one address. A slow transfer fills its buffers, and the client's other requests wait behind it. */
export class Line {
  busyAtMs = Number.NEGATIVE_INFINITY;

  get isBusy(): boolean {
    return performance.now() - this.busyAtMs < BUSY_PERIOD_MS;
  }
}

/** Follows one request and its answer. */
export class Progress {
  #socket: Socket | undefined;
  #writtenBefore = 0;
  /** `bytesWritten` of the socket when its queue was empty, so that a long poll reads no further table. */
  #confirmed = 0;
  #isAnswered = false;
  #state = "";
  #reordered: number | undefined;
  #movedAtMs = 0;
  #moves = 0;
  #delayMs = 0;
  #checkedAtMs = performance.now();

  constructor(readonly line: Line) {}

  noteSocket(socket: Socket): void {
    this.#socket = socket;
    this.#writtenBefore = socket.bytesWritten;
  }

  noteAnswer(): void {
    this.#isAnswered = true;
    this.#delayMs = 0;
  }

  /** The time until the next check. */
  get pauseMs(): number {
    return Math.max(this.#checkedAtMs + CHECK_INTERVAL_MS - performance.now(), 1);
  }

  async check(): Promise<void> {
    this.#checkedAtMs = performance.now();
    const socket = this.#socket;
    if (!socket) {
      return;
    }
    const handle: Handle = Object(socket)._handle ?? {};
    const state = `${await this.#measureQueue(socket, handle)} ${handle._parent?.bytesRead ?? socket.bytesRead}`;
    if (this.#state && state !== this.#state) {
      this.#movedAtMs = performance.now();
      if (++this.#moves >= SLOW_CHECKS) {
        this.line.busyAtMs = this.#movedAtMs;
      }
    } else if (this.#moves >= SLOW_CHECKS) {
      await this.#checkRecovery();
    }
    this.#state = state;
  }

  /** The part of a wait that the line does not explain. */
  measureSilenceMs(waitingSinceMs: number): number {
    const sinceMs = Math.max(waitingSinceMs, this.#movedAtMs);
    const explainedMs = Math.max(sinceMs, this.line.busyAtMs) + this.#delayMs;
    return performance.now() - Math.min(explainedMs, sinceMs + QUEUE_DELAY_MS_MAX);
  }

  async #measureQueue(socket: Socket, handle: Handle): Promise<number> {
    const written = socket.bytesWritten;
    if (this.#isAnswered || written === this.#confirmed) {
      return 0;
    }
    const queue = await readSendQueue(socket, handle);
    if (!queue) {
      this.#delayMs = (written - this.#writtenBefore) / SLOWEST_BYTES_PER_MS;
      return 0;
    }
    // After a loss the queue stands still: one round trip to notice the loss, and one to repair it.
    this.#delayMs = queue.resendMs === undefined ? this.#delayMs : 2 * queue.resendMs;
    if (queue.bytes === 0 && socket.writableLength === 0 && this.#state.startsWith("0 ")) {
      this.#confirmed = written;
    }
    return queue.bytes;
  }

  /** A slow transfer that stands still keeps the line busy while TCP repairs a loss. */
  async #checkRecovery(): Promise<void> {
    const earlier = this.#reordered;
    this.#reordered = this.#isAnswered ? await countReordered() : undefined;
    if (earlier !== undefined && earlier !== this.#reordered) {
      this.line.busyAtMs = performance.now();
    }
  }
}
