// Shows a long list one page at a time.

import { html, note } from "../dom.js";
import { button, errorNote, load } from "./widgets.js";

// `cursors` leads from the first page to the current one, unless the viewer has jumped to `origin`.
const FIRST_PAGE = { cursors: [] };

function jumpForm({ label, toPosition }, go) {
  const input = html("input", {
    name: "Jump", placeholder: label, "aria-label": label, autocomplete: "off", spellcheck: false,
  });
  const form = html("form", {}, input);
  input.addEventListener("input", () => input.setCustomValidity(""));
  form.addEventListener("submit", event => {
    event.preventDefault();
    const position = input.value ? toPosition(input.value) : FIRST_PAGE;
    if (position) return go(position, "Jump");
    input.setCustomValidity(`The list has no place for “${input.value}”.`);
    input.reportValidity();
  });
  return form;
}

// Returns the position for a jump to `cursor`, which the viewer has typed as `text`.
export const jumpTo = (cursor, text) => ({ cursors: [cursor], origin: text });

// `producePage(cursor, signal)` returns {items, next}. The cursor is undefined for the first page,
// and `next` is falsy for the last one. The options are:
//
//   jump     {label, toPosition(text)}. The function returns jumpTo(), or null for invalid input.
//   memory   Keeps the position across reloads, if present. See place.js.
export function paginate(container, producePage, { jump, memory }) {
  async function go(position, control) {
    memory?.set(position);
    await show(position);
    const pager = container.querySelector(":scope > .pager");
    (pager?.querySelector(`[name=${control}]:enabled`) ?? pager?.querySelector(":enabled"))
      ?.focus({ preventScroll: true });
    container.firstElementChild?.scrollIntoView({ block: "nearest" });
  }

  function controls({ cursors, origin }, next) {
    const turn = (label, position) => button(label, () => go(position, label),
      position ? { name: label } : { disabled: "" });
    const back = origin && cursors.length === 1 ? turn("First", FIRST_PAGE)
      : turn("Previous", cursors.length > 0 && { cursors: cursors.slice(0, -1), origin });
    return html("div", { class: "pager" },
      back,
      note(origin ? `Page ${cursors.length} from ${origin}` : `Page ${cursors.length + 1}`),
      jumpForm(jump, go),
      turn("Next", next && { cursors: [...cursors, next], origin }));
  }

  const show = position => load(container, async signal => {
    const isFirst = position.cursors.length === 0;
    try {
      const { items, next } = await producePage(position.cursors.at(-1), signal);
      return [items, (next || !isFirst) && controls(position, next)];
    } catch (error) {
      if (isFirst) throw error;
      // The page may never load again, so the viewer must be able to leave it.
      return [errorNote(error), button("Retry", () => show(position)), controls(position, null)];
    }
  });
  return show(memory?.get() ?? FIRST_PAGE);
}

// Pages through `count` items that are already in memory.
export function paginateItems(container, count, pageSize, makeItem, memory) {
  const pageCount = Math.ceil(count / pageSize);
  const toPosition = text => /^\d+$/.test(text) && text >= 1 && text <= pageCount
    ? { cursors: Array.from({ length: text - 1 }, (_, i) => (i + 1) * pageSize) } : null;
  return paginate(container, (start = 0) => ({
    items: Array.from({ length: Math.min(pageSize, count - start) }, (_, i) => makeItem(start + i)),
    next: start + pageSize < count && start + pageSize,
  }), { jump: { label: `Go to page (1–${pageCount})`, toPosition }, memory });
}
