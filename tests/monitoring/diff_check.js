// Compares the console's diff with a reference. Returns the first pair of values that fails.
({ Diff }) => {
  let seed = 1;
  const random = limit => (seed = seed * 48271 % 2147483647) % limit;
  const randomLines = max => Array.from({ length: random(max) }, () => `${"abc"[random(3)]}\n`);

  function minEdits(a, b) {
    let costs = Array.from({ length: b.length + 1 }, (_, j) => j);
    for (const line of a) {
      const next = [costs[0] + 1];
      b.forEach((other, j) =>
        next.push(line === other ? costs[j] : 1 + Math.min(costs[j + 1], next[j])));
      costs = next;
    }
    return costs.at(-1);
  }

  function isCorrect(a, b) {
    const diff = new Diff(a.join(""), b.join(""), "Text");
    const [input, output] = [[...a], []];
    let edits = 0;
    for (let i = 0; i < diff.rowCount; ++i) {
      const { kind, text } = diff.row(i);
      if (kind === "skipped") output.push(...input.splice(0, parseInt(text)));
      if ((kind === "same" || kind === "removed") && input.shift() !== `${text}\n`) return false;
      if (kind === "same" || kind === "added") output.push(`${text}\n`);
      if (kind === "removed" || kind === "added") ++edits;
    }
    return input.length === 0 && output.join() === b.join() && edits === minEdits(a, b);
  }

  for (let i = 0; i < 2000; ++i) {
    const a = randomLines(40);
    const b = i % 2 ? randomLines(40) : a.flatMap(line => random(10) ? line : randomLines(3));
    if (!isCorrect(a, b)) return [a, b];
  }
  return null;
}
