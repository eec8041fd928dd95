// The viewer's place on the page. It is kept in history.state, so that it survives a reload and the
// Back button, and so that key names do not appear in URLs.
//
//   prefix, key               The selection. A null prefix selects the first level that branches.
//   separator                 The viewer's choice of a separator, or "" to detect it.
//   tree, versions, leases    What each panel remembers, such as its page. See memory().

export const place = {};

// Reads the place from the current history entry, unless that belongs to another user.
export function restorePlace(user) {
  Object.assign(place,
    { user, prefix: null, key: null, separator: "", tree: {}, versions: {}, leases: {} },
    history.state?.user === user ? structuredClone(history.state) : {});
}

export function changePlace(changes) {
  history.replaceState(Object.assign(place, changes), "");
}

// Like changePlace(), but adds an entry to the browser's history.
export function goToPlace(changes) {
  history.pushState(Object.assign(place, changes), "");
}

// Returns access to one value that `panel` remembers.
export function memory(panel, name) {
  return {
    get: () => place[panel][name],
    set: value => changePlace({ [panel]: { ...place[panel], [name]: value } }),
  };
}
