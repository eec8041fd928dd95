// The leases and their keys. An ID is a decimal string, because a Number would round it.

import { byId, html, note } from "../dom.js";
import { formatCount, pluralize } from "../format.js";
import { call } from "./api.js";
import {
  expandable, keyText, link, load, paginate, paginateItems, replace, row,
} from "./widgets.js";

const PAGE_SIZE = 50;

// Hexadecimal, as in synodctl.
export function leaseText(id) {
  return html("code", {}, BigInt.asUintN(64, BigInt(id)).toString(16).padStart(16, "0"));
}

async function describeLease(id, signal) {
  const { TTL = 0, keys = [] } = await call("lease/timetolive", { ID: id, keys: true }, { signal });
  if (TTL < 0) return note("The lease has ended.");
  const list = html("div", {});
  paginateItems(list, keys.length, PAGE_SIZE,
    i => row(link("key", atob(keys[i]), keyText(atob(keys[i])))));
  return [note(`${pluralize(keys.length, "key")}, ${formatCount(Number(TTL))} s remaining`), list];
}

function leaseRow(id, detail) {
  return expandable([leaseText(id), note(detail)],
    container => load(container, signal => describeLease(id, signal)));
}

// Shows one lease above the list.
export function showLease(id) {
  const details = leaseRow(id, "selected");
  replace(byId("lease"), details);
  details.open = true;
}

export function showLeases(isRoot) {
  replace(byId("lease"));
  paginate(byId("leases"), async (after_id, signal) => {
    if (!isRoot) {
      return { items: note("Open a lease from one of its keys. The list requires the root role.") };
    }
    const { leases, more } = await call("store/leases", { after_id, limit: PAGE_SIZE }, { signal });
    const items = leases?.map(({ id, ttl_seconds = 0 }) =>
      leaseRow(id, `TTL ${formatCount(Number(ttl_seconds))} s`));
    return { items: items ?? note("No leases"), next: more && leases.at(-1).id };
  });
}
