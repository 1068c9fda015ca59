// Which peers hold a transaction, and what the cursors of this peer have done with it.
// @ts-check

import { peerName } from "./names.js";
import { $, el, say } from "./page.js";
import { changeParked, describeRetry, readParked } from "./parked.js";
import { json } from "./source.js";
import { Rows } from "./table.js";

/** @import {Cursor} from "./parked.js" */
/** @import {Transaction} from "./search.js" */
/** @typedef {{name: string, state: string, reason?: string}} CursorProgress */
/** @typedef {{uri: string, state: string, linked: boolean, partial: boolean, dashboard?: string}} Member */
/** @typedef {{transaction: Transaction, holders: string[], cursors: CursorProgress[], members: Member[]}} Whereabouts */

/** A peer counts no more holders of a transaction. */
const HOLDERS_MAX = 64;
/** Other peers that the note about cursors links to. */
const LINKED_PEERS_MAX = 5;

/** @type {Record<string, [string, string]>} */
const CURSOR_STATES = {
  passed: ["has passed it", "good"],
  waiting: ["has not passed it yet", "quiet"],
  parked: ["has parked it", "bad"],
  dropped: ["never processed it: it was dropped", "bad"],
};

/**
 * With `waitMs`, the peer asks the linked peers first whether they hold the transaction.
 * @type {(id: string, waitMs: number) => Promise<Whereabouts>}
 */
export async function readWhereabouts(id, waitMs) {
  const [trace, { members }] = await Promise.all([json(`/v1/transactions/${id}/trace?wait=${waitMs}`), json("/v1/members")]);
  /** @param {CursorProgress} cursor */
  async function addReason(cursor) {
    if (cursor.state !== "parked" && cursor.state !== "retrying") return cursor;
    return { ...cursor, reason: (await readParked(cursor.name)).find((entry) => entry.id === id)?.reason };
  }
  return { ...trace, members, cursors: await Promise.all((trace.cursors ?? []).map(addReason)) };
}

/**
 * Why a member is not known to hold the transaction, and the tone.
 * @type {(member: Member, holderCount: number, isAsking: boolean) => [string, string]}
 */
function explainUnconfirmed({ state, linked, partial }, holderCount, isAsking) {
  if (state === "away") return ["away", "warn"];
  if (!linked || holderCount >= HOLDERS_MAX) return ["not asked", "quiet"];
  if (isAsking) return ["asking…", "quiet"];
  return partial ? ["holds only some registers", "quiet"] : ["has not confirmed it", "warn"];
}

/**
 * Says whose cursors are listed, and where those of the `others` are.
 * @type {(id: string, own: string, others: {uri: string, link: string}[]) => void}
 */
function showCursorsNote(id, own, others) {
  const linked = others.filter(({ link }) => link).slice(0, LINKED_PEERS_MAX);
  const links = linked.flatMap(({ uri, link }) => [el("a", { href: link }, peerName(uri)), ", "]);
  const advice = links.length > 0 ? ["open this transaction at ", ...links, "or "] : [];
  const command = el("code", {}, `sorcha-peer trace ${id.slice(0, 16)} --all`);
  const note = el("span", {}, `Only the cursors that ${peerName(own)} serves are listed. For those of other peers, `, ...advice, "run ", command, ".");
  // Replacing an unchanged note would take the focus from its links.
  if ($("passed-note").textContent !== note.textContent) $("passed-note").replaceChildren(note);
  $("passed-note").hidden = others.length === 0;
}

/**
 * @param {() => Cursor[]} subscribers Returns the cursors as they were last read.
 * @param {() => void} changed Called after the reader has asked for a retry.
 */
export function whereabouts(subscribers, changed) {
  /** @type {Rows<{uri: string, holds: [string, string], link: string}>} */
  const peerRows = new Rows($("holders-table"), [
    { name: "Peer", long: true, cell: ({ uri }) => peerName(uri), link: ({ link }) => link },
    { name: "State", dot: true, cell: ({ holds }) => holds },
  ]);
  /** @param {CursorProgress & {id: string}} progress */
  const cursorState = ({ name, state }) => (state === "retrying" ? describeRetry(subscribers().find((cursor) => cursor.name === name)) : (CURSOR_STATES[state] ?? state));
  /** @type {Rows<CursorProgress & {id: string}>} */
  const cursorRows = new Rows(
    $("passed-table"),
    [
      { name: "Cursor", cell: ({ name }) => name },
      { name: "State", dot: true, cell: cursorState },
      { name: "Reason", long: true, optional: true, cell: ({ reason }) => reason ?? "" },
      {
        name: "",
        optional: true,
        press: ({ name, id }) => changeParked("retry", { cursor: name, id }, $("passed-said")).then(changed),
        cell: ({ state }) => (state === "parked" ? "Retry" : ""),
      },
    ],
    "No cursor at this peer reads this transaction.",
  );

  return {
    hide() {
      $("whereabouts").hidden = true;
      say($("passed-said"), "");
    },
    /** @type {(found: Whereabouts, isAsking: boolean) => void} */
    show({ transaction, holders, cursors, members }, isAsking) {
      const { id } = transaction;
      const byUri = new Map(members.map((member) => [member.uri, member]));
      const own = members.find((member) => member.state === "this peer")?.uri ?? "this peer";
      /** @type {(uri: string, holds: [string, string]) => {key: string, uri: string, holds: [string, string], link: string}} */
      function toRow(uri, holds) {
        const dashboard = uri !== own && byUri.get(uri)?.dashboard;
        return { key: uri, uri, holds, link: dashboard ? `${dashboard}#transactions/${id}` : "" };
      }
      // The other members of the network may not be members of a private register.
      const unconfirmed = transaction.private ? [] : members.filter(({ uri, state }) => uri && uri !== own && state !== "removed" && !holders.includes(uri));
      const others = [
        ...holders.filter((uri) => uri !== own).map((uri) => toRow(uri, ["holds it", "good"])),
        ...unconfirmed.map((member) => toRow(member.uri, explainUnconfirmed(member, holders.length, isAsking))),
      ];
      peerRows.show([toRow(own, ["holds it (this peer)", "good"]), ...others]);
      showCursorsNote(id, own, others);
      cursorRows.show(cursors.map((cursor) => ({ ...cursor, id, key: cursor.name })));
      $("whereabouts").hidden = false;
    },
  };
}
