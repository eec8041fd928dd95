// Compares two values (see bytes.js) row by row, in time linear in their size plus a fixed budget.

import { escapeBytes, isText, toHex } from "./bytes.js";
import { formatProtobuf } from "./protobuf.js";

const MAX_EDITS = 1000;
const MAX_COMPARISONS = 5_000_000;
const CONTEXT_ROWS = 3;
const MAX_INDENT_LEVELS = 16;
const HEX_ROW_BYTES = 16;
const TEXT_ROW_BYTES = 256;
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\}|\[\]|[{}[\],:]|\s+/g;

function isJson(bytes) {
  try {
    return typeof JSON.parse(bytes) === "object";
  } catch {
    return false;
  }
}

// Returns the formats that can show all of `values`, starting with the best.
export function formatsFor(values) {
  const present = values.filter(Boolean);
  if (present.length > 0 && present.every(formatProtobuf)) return ["Protobuf", "Hex", "Text"];
  if (!values.every(isText)) return ["Hex", "Text"];
  return present.every(isJson) ? ["JSON", "Text", "Hex"] : ["Text", "Hex"];
}

// Changes only whitespace, and keeps that at the end, which tools often add or remove.
// JSON.stringify() would round large numbers and drop duplicate names.
function indentJson(json) {
  const breaks = Array.from({ length: MAX_INDENT_LEVELS }, (_, i) => `\n${"  ".repeat(i)}`);
  const lineBreak = level => breaks[level] ?? " ";
  let level = 0;
  const text = json.trimEnd();
  return text.replace(JSON_TOKEN, token => {
    if (token === "{" || token === "[") return token + lineBreak(++level);
    if (token === "}" || token === "]") return lineBreak(--level) + token;
    if (token === ",") return token + lineBreak(level);
    return token === ":" ? ": " : token.trim();
  }) + json.slice(text.length);
}

// Returns the rows with their offsets and line numbers. No row extends across the offset `cut`.
function splitRows(bytes, isHex, cut = 0) {
  const result = { rows: [], offsets: [], lines: [] };
  // A text row may take up to three more bytes, so that it does not split a UTF-8 character.
  const continuesRow = (start, end) => isHex ? end - start < HEX_ROW_BYTES :
    bytes[end - 1] !== "\n" &&
    end - start < TEXT_ROW_BYTES + (bytes.charCodeAt(end) >> 6 === 2 ? 3 : 0);
  for (let start = 0, end = 1, line = 1; start < bytes.length; start = end++) {
    while (end < bytes.length && end !== cut && continuesRow(start, end)) ++end;
    result.rows.push(bytes.slice(start, end));
    result.offsets.push(start);
    result.lines.push(bytes[end - 1] === "\n" ? line++ : line);
  }
  return result;
}

function commonSuffixLength(a, b, max = Math.min(a.length, b.length)) {
  let length = 0;
  while (length < max && a[a.length - 1 - length] === b[b.length - 1 - length]) ++length;
  return length;
}

// Returns the runs of equal rows as {x, y, count}, or null if the budget is exhausted. The last run
// ends at the end of both arrays. Myers, "An O(ND) Difference Algorithm and Its Variations", 1986.
function findMatches(a, b) {
  const reach = run => run ? run.x + run.count : -Infinity;
  let runs = [];  // The last run of the furthest path, by its number of removals.
  for (let edits = 0, budget = MAX_COMPARISONS; edits <= MAX_EDITS; ++edits) {
    const next = [];
    for (let removals = 0; removals <= edits; ++removals) {
      const isRemoval = reach(runs[removals - 1]) >= reach(runs[removals]);
      const previous = runs[isRemoval ? removals - 1 : removals];
      const x = previous ? reach(previous) + Number(isRemoval) : 0;
      const y = x + edits - 2 * removals;
      let count = 0;
      while (x + count < a.length && a[x + count] === b[y + count]) ++count;
      next.push({ x, y, count, previous });
      if (x + count === a.length && y + count === b.length) {
        const matches = [];
        for (let run = next.at(-1); run; run = run.previous) matches.unshift(run);
        return matches.filter((run, i) => run.count > 0 || i === edits);
      }
      if ((budget -= count + 1) < 0) return null;
    }
    runs = next;
  }
  return null;
}

// Like findMatches(), but treats everything from the first to the last difference as changed.
function matchEnds(a, b) {
  let head = 0;
  while (head < a.length && a[head] === b[head]) ++head;
  const tail = commonSuffixLength(a, b, Math.min(a.length, b.length) - head);
  return [{ x: 0, y: 0, count: head }, { x: a.length - tail, y: b.length - tail, count: tail }];
}

export class Diff {
  isCoarse = false;  // The budget was exhausted, so some equal rows may appear as changed.
  isUnchanged = false;
  rowCount = 0;
  #isHex;
  #blocks = [];
  // A changed row has no newline, so the others must show theirs, or two rows could look the same.
  #showsNewlines = false;

  // If `before` is null, the rows are those of `after`. `format` must be one of formatsFor().
  constructor(before, after, format) {
    this.#isHex = format === "Hex";
    const expand = { JSON: indentJson, Protobuf: formatProtobuf }[format];
    if (expand) [before, after] = [before && expand(before), after && expand(after)];
    this.isUnchanged = before === after;
    if (before === null || this.isUnchanged) {
      const side = splitRows(after, this.#isHex);
      this.#add("same", side, 0, side.rows.length);
      return;
    }
    // Split the common suffix identically, so that an insertion does not shift all later rows.
    const a = splitRows(before, this.#isHex);
    const suffixStart = before.length - commonSuffixLength(before, after);
    const cut = a.offsets.find(offset => offset > suffixStart) ?? before.length;
    const b = splitRows(after, this.#isHex, cut + after.length - before.length);
    const matches = findMatches(a.rows, b.rows);
    this.isCoarse = !matches && before !== "" && after !== "";
    this.#addMatches(a, b, matches ?? matchEnds(a.rows, b.rows));
  }

  // Returns {kind, label, text, showsNewline}. `kind` is "same", "removed", "added" or "skipped".
  row(index) {
    const { kind, side, start, end, first } = this.#blocks.findLast(block => block.first <= index);
    if (kind === "skipped") return { kind, label: "", text: `${end - start} unchanged rows` };
    const i = start + index - first;
    const bytes = side.rows[i];
    if (!this.#isHex) {
      const text = bytes.replace(/\n$/, "").split("\t").map(escapeBytes).join("\t");
      const showsNewline =
        kind !== "same" && bytes.endsWith("\n") && (this.#showsNewlines || !text);
      return { kind, label: String(side.lines[i]), text, showsNewline };
    }
    const hex = Array.from(bytes, toHex).join("").replace(/.{4}/g, "$& ");
    const text = `${hex.padEnd(2.5 * HEX_ROW_BYTES)} ${bytes.replace(/[^ -~]/g, ".")}`;
    return { kind, label: side.offsets[i].toString(16).padStart(6, "0"), text };
  }

  #add(kind, side, start, end) {
    if (start === end) return;
    this.#blocks.push({ kind, side, start, end, first: this.rowCount });
    if (kind === "removed" || kind === "added") {
      this.#showsNewlines ||= side.rows.slice(start, end).some(row => !row.endsWith("\n"));
    }
    this.rowCount += kind === "skipped" ? 1 : end - start;
  }

  #addMatches(a, b, matches) {
    let [endX, endY] = [0, 0];
    for (const { x, y, count } of matches) {
      this.#add("removed", a, endX, x);
      this.#add("added", b, endY, y);
      [endX, endY] = [x + count, y + count];
      const skipStart = x + y === 0 ? y : y + CONTEXT_ROWS;
      const skipEnd = endX + endY === a.rows.length + b.rows.length ? endY : endY - CONTEXT_ROWS;
      if (skipEnd - skipStart < CONTEXT_ROWS) {
        this.#add("same", b, y, endY);
        continue;
      }
      this.#add("same", b, y, skipStart);
      this.#add("skipped", b, skipStart, skipEnd);
      this.#add("same", b, skipEnd, endY);
    }
  }
}
